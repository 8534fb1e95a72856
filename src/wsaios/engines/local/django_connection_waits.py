"""Let a handler wait for a connection of Django while PostgreSQL or Django's pool has none left.

Django keeps a ``DatabaseWrapper`` for each thread. A thread that runs handlers gets its own from a subclass of the
configured backend. Like any other, it connects only for the first query. It then gets the backend's class back, because
Django sends that class as the sender of ``connection_created``.
"""

import logging
import math
import re
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import cache, cached_property, partial
from typing import Any, Final

from wsaios.engines.local.slot_release import CALL

MAX_WAIT_S: Final = 120.0
_RETRY_S: Final = 0.25
_WARNING_INTERVAL_S: Final = 600.0
# libpq reports no SQLSTATE for a refused connection. The last text is PgBouncer's.
_SERVER_IS_FULL: Final = re.compile("too many (clients|connections)|remaining connection slots|no more connections")
_WARNING: Final = (
    "tasks wait for a connection to the database %r, for up to %g s each: %s. Allow more connections, or run fewer "
    'tasks at once, as with lanes={"thread": 8} and, if they wait for models, keep_slot=True'
)
_THREAD: Final = threading.local()


class ConnectionQueue:
    """The threads that wait for a connection to one database. Only the first one tries, so that none is passed over."""

    def __init__(self, alias: str) -> None:
        self._alias = alias
        self._threads: deque[int] = deque()
        self._changed = threading.Condition()
        self._next_warning_s = -math.inf

    def __len__(self) -> int:
        return len(self._threads)

    def connect(self, open_connection: Callable[[], Any]) -> Any:
        """Return a new connection. Raise the refusal after `MAX_WAIT_S`, or once the call is cancelled or timed out."""
        until_s = time.monotonic() + MAX_WAIT_S
        if not self._threads and (connection := self._try(open_connection, until_s)) is not None:
            return connection
        thread = threading.get_ident()
        try:
            with self._changed:
                self._threads.append(thread)
                while self._threads[0] != thread and _may_wait(until_s):
                    self._changed.wait(_RETRY_S)
            while (connection := self._try(open_connection, until_s)) is None:
                time.sleep(_RETRY_S)
            return connection
        finally:
            with self._changed:
                self._threads.remove(thread)
                self._changed.notify_all()

    def _try(self, open_connection: Callable[[], Any], until_s: float) -> Any:
        """Return a new connection, or None if the caller should wait for one."""
        try:
            return open_connection()
        except Exception as error:
            if not (_is_full(error) and _may_wait(until_s)):
                raise
            if time.monotonic() >= self._next_warning_s:
                self._next_warning_s = time.monotonic() + _WARNING_INTERVAL_S
                logging.getLogger("wsaios").warning(_WARNING, self._alias, MAX_WAIT_S, str(error).strip())
            return None


_QUEUES: Final[dict[str, ConnectionQueue]] = {}


def use_waiting_connections(connections: Any) -> None:
    """Give this thread a wrapper that waits, for each PostgreSQL database for which it has no wrapper yet."""
    if getattr(_THREAD, "is_prepared", False):
        return
    _THREAD.is_prepared = True
    in_use = {connection.alias for connection in connections.all(initialized_only=True)}
    for alias in set(connections) - in_use:
        # A database whose backend cannot be loaded must fail only the handlers that use it.
        with suppress(Exception):
            wrapper = connections.create_connection(alias)
            # A backend that derives its own settings must not do so early, so it is left alone.
            if wrapper.vendor == "postgresql" and vars(wrapper).get("settings_dict") is connections.settings[alias]:
                # A second instance would lack whatever the project has set up on this one.
                wrapper.__class__ = _waiting_subclass(wrapper.__class__, connections)
                del wrapper.settings_dict
                connections[alias] = wrapper


def is_awaited(alias: str) -> bool:
    """Return whether a thread of this process waits for a connection to a database."""
    return bool(_QUEUES.get(alias))


@cache
def _waiting_subclass(backend: Any, connections: Any) -> Any:
    class DatabaseWrapper(backend):  # type: ignore[misc]  # the base class is chosen at run time
        @cached_property
        def settings_dict(self) -> Any:
            """The settings at its first use. Until then, a handler may replace them, as for a customer's database."""
            return connections.settings[self.alias]

        def connect(self) -> None:
            if type(self) is DatabaseWrapper:
                _restore_class(self, backend)
            backend.connect(self)

    return DatabaseWrapper


def _restore_class(wrapper: Any, backend: type) -> None:
    """Make a wrapper an instance of its backend again, which keeps its settings and waits for each new connection."""
    settings = wrapper.settings_dict
    wrapper.__class__ = backend
    wrapper.settings_dict = settings
    queue = _QUEUES.setdefault(wrapper.alias, ConnectionQueue(wrapper.alias))
    open_connection = wrapper.get_new_connection
    wrapper.get_new_connection = lambda conn_params: queue.connect(partial(open_connection, conn_params))


def _may_wait(until_s: float) -> bool:
    call = CALL.get()
    if call is None:
        return False
    _, run = call
    return not run.cancelled and time.monotonic() < until_s


def _is_full(error: Exception) -> bool:
    pool = sys.modules.get("psycopg_pool")
    if pool is not None and isinstance(error, pool.PoolTimeout | pool.TooManyRequests):
        return True
    return _SERVER_IS_FULL.search(str(error)) is not None
