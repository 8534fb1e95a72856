"""Notice when a plain handler calls a coroutine method, such as ``scheduler.submit``, and drops the coroutine.

Such a call does nothing, so the task must not succeed.
"""

import inspect
import sys
from collections.abc import Callable, Coroutine, Mapping
from contextvars import ContextVar
from functools import wraps
from itertools import filterfalse
from typing import Any, Final, cast

from wsaios.engines.invoke.blocking import is_on_event_loop
from wsaios.engines.invoke.verdicts import GiveUp

_Created = dict[Coroutine[Any, Any, Any], tuple[str, str]]
_CREATED: Final[ContextVar[_Created | None]] = ContextVar("wsaios_coroutines", default=None)
"""The coroutines that the running plain handler has created, each with the names of its object and its method."""
_PRUNE_INTERVAL: Final = 100
_ADVICE: Final = {
    "context": "write context.blocking.{method}(…)",
    "scheduler": "write scheduler.blocking.{method}(…)",
    "triggers": "write scheduler.blocking.triggers.{method}(…)",
    "client": "use a wsaios.Client in place of the AsyncClient",
}


class NeverAwaited(GiveUp):
    """A plain handler dropped a coroutine. A retry would do the same."""

    kind = "NeverAwaited"

    def __init__(self, owner: str, method: str) -> None:
        advice = _ADVICE[owner].format(method=method)
        super().__init__(
            f"{owner}.{method}(…) did nothing, because it was never awaited; in a plain function, {advice}"
        )


def call_plain(function: Callable[..., Any], positional: tuple[Any, ...], named: Mapping[str, Any]) -> Any:
    """Call a plain handler and return its result.

    Raises:
        NeverAwaited: it created a watched coroutine, and neither ran it, returned it nor handed it to other code.
    """
    created: _Created = {}
    try:
        with _CREATED.set(created):
            value = function(*positional, **named)
    except (AttributeError, TypeError) as error:
        # These follow from using a coroutine as if it were its result.
        for coroutine, names in list(created.items()):
            if _is_unstarted(coroutine) and "coroutine" in str(error):
                raise NeverAwaited(*names) from error
        raise
    if created:
        _check_none_dropped(created)
    return value


def watch(coroutine: Coroutine[Any, Any, Any], owner: str, method: str) -> None:
    """If a plain handler has just created this coroutine, have `call_plain` check that it is not dropped."""
    created = _CREATED.get()
    if created is None or is_on_event_loop():
        return
    # Forget those that have run, so that a long loop does not keep them all.
    if len(created) % _PRUNE_INTERVAL == 0:
        for earlier in filterfalse(_is_unstarted, list(created)):
            created.pop(earlier, None)
    created[coroutine] = (owner, method)


def watched[F: Callable[..., Coroutine[Any, Any, Any]]](method: F) -> F:
    """Decorate a coroutine method so that its coroutines are watched. Its class names itself in `_watched_as`."""

    @wraps(method)
    def call(self: Any, /, *arguments: Any, **options: Any) -> Coroutine[Any, Any, Any]:
        coroutine = method(self, *arguments, **options)
        watch(coroutine, self._watched_as, method.__name__)
        return coroutine

    # Libraries and `unittest.mock` inspect a function to decide whether to await its result.
    return cast("F", inspect.markcoroutinefunction(call))


def _check_none_dropped(created: _Created) -> None:
    unshared = object()
    while created:
        coroutine, names = created.popitem()
        # A coroutine that was returned or handed on has another reference. Count those before reading its state, since
        # another thread may run and release it at any moment.
        if sys.getrefcount(coroutine) == sys.getrefcount(unshared) and _is_unstarted(coroutine):
            raise NeverAwaited(*names)


def _is_unstarted(coroutine: Coroutine[Any, Any, Any]) -> bool:
    return inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED
