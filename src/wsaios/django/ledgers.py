"""Find the ledger of a Django project, and keep its tests away from it."""

import atexit
import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, NamedTuple
from urllib.parse import quote, unquote, urlencode, urlsplit

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS, connections

from wsaios.kernel.errors import InvalidInput
from wsaios.ledger.postgres.driver.address import address_of, is_postgres
from wsaios.ledger.postgres.driver.options import parse_query
from wsaios.sdk.client.client import Client
from wsaios.sdk.client.redirection import ledger_in_use

_NOT_FOR_LIBPQ: Final = frozenset(
    {"isolation_level", "pool", "server_side_binding", "prepare_threshold", "cursor_factory", "context", "assume_role"}
)
_ADDRESS: Final = {"NAME": "dbname", "USER": "user", "PASSWORD": "password", "HOST": "host", "PORT": "port"}
_THIS_MACHINE: Final = frozenset({"", "localhost", "127.0.0.1", "::1"})


class ProjectLedger(NamedTuple):
    """Where a backend keeps its tasks.

    Attributes:
        database: The alias of the Django database that holds the ledger, if one does.
    """

    url: str
    database: str | None = None

    def is_replaced(self) -> bool:
        """Return whether a test is running, so that a temporary ledger takes the place of this one."""
        return is_test_run() or ledger_in_use(self.url) != self.url

    def url_in_use(self) -> str:
        """Return `url`, or during Django's tests that of a temporary ledger."""
        return f"sqlite:///{Path(_test_folder(os.getpid()).name, 'test.db')}" if is_test_run() else self.url

    def client(self) -> Client:
        """Return the client that all threads of this process share."""
        return _client_of(self.url_in_use())


def ledger_of(options: Mapping[str, Any]) -> ProjectLedger:
    """Return the ledger that a backend's ``OPTIONS`` select.

    Raises:
        ImproperlyConfigured: they name both a ledger and a database, or a database that is not on PostgreSQL.
    """
    url = options.get("ledger")
    database = options.get("database")
    if url and database:
        raise ImproperlyConfigured("TASKS: give either the option 'ledger' or 'database', not both")
    if database:
        if not _is_postgres(database):
            raise ImproperlyConfigured(f"TASKS: the option 'database' must name one on PostgreSQL, not {database!r}")
        return ProjectLedger(_url_of(database), database)
    if url := url or os.environ.get("WSAIOS_LEDGER"):
        return ProjectLedger(str(url))
    if _is_postgres(DEFAULT_DB_ALIAS):
        return ProjectLedger(_url_of(DEFAULT_DB_ALIAS), DEFAULT_DB_ALIAS)
    return ProjectLedger(f"sqlite:///{Path(getattr(settings, 'BASE_DIR', '.'), 'wsaios.db').absolute()}")


def transactions_at(url: str) -> list[str]:
    """Return the aliases of the databases in a transaction that have the host, port and name of a ledger's URL."""
    if not is_postgres(url):
        return []
    in_use = connections.all(initialized_only=True)
    return [connection.alias for connection in in_use if connection.in_atomic_block and _is_at(connection.alias, url)]


@cache
def _is_at(alias: str, url: str) -> bool:
    with suppress(InvalidInput, KeyError, ValueError):
        return _is_postgres(alias) and bool(_addresses(url) & _addresses(_url_from(_address_parameters(alias))))
    return False


def _addresses(url: str) -> set[tuple[str, int, str]]:
    """Return the host, port and database for each server in a URL, with libpq's defaults. No name is resolved."""
    parts = urlsplit(address_of(url).dsn)
    user = unquote(parts.username or "") or os.environ.get("PGUSER", "")
    database = unquote(parts.path[1:]) or os.environ.get("PGDATABASE") or user
    default_port = int(parse_query(parts.query).get("port") or os.environ.get("PGPORT") or 5432)
    addresses = set()
    for text in parts.netloc.rpartition("@")[2].split(","):
        server = urlsplit(f"//{text}")
        host = unquote(server.hostname or "") or os.environ.get("PGHOST", "")
        is_local = host in _THIS_MACHINE or host.startswith("/")
        addresses.add(("" if is_local else host, server.port or default_port, database))
    return addresses


def is_test_run() -> bool:
    """Return whether Django's test runner or pytest-django has set up the test environment."""
    # The documented sign, `mail.outbox`, also appears in a server that uses the in-memory e-mail backend.
    test_state = getattr(sys.modules.get("django.test.utils"), "_TestState", None)
    return hasattr(test_state, "saved_data")


def _is_postgres(alias: str) -> bool:
    return alias in connections and connections[alias].vendor == "postgresql"


def _url_of(alias: str) -> str:
    database = connections[alias].settings_dict
    parameters = {name: value for name, value in database["OPTIONS"].items() if name not in _NOT_FOR_LIBPQ}
    parameters |= _address_parameters(alias)
    if role := database["OPTIONS"].get("assume_role"):
        escaped = role.replace("\\", "\\\\").replace(" ", "\\ ")
        parameters["options"] = f"{parameters.get('options', '')} -c role={escaped}".strip()
    return _url_from(parameters)


def _address_parameters(alias: str) -> dict[str, Any]:
    database = connections[alias].settings_dict
    given = {name: database[key] or database["OPTIONS"].get(name) for key, name in _ADDRESS.items()}
    return {name: value for name, value in given.items() if value}


def _url_from(parameters: Mapping[str, Any]) -> str:
    return f"postgresql://?{urlencode(parameters, quote_via=quote)}"


@cache
def _client_of(url: str) -> Client:
    client = Client(url)
    if is_test_run():
        # Tests often enqueue tasks without running them.
        client._inner._skip_leader_checks()  # noqa: SLF001  # no user's client needs this
    atexit.register(client.close)
    return client


@cache
def _test_folder(_process: int) -> TemporaryDirectory[str]:
    """Return a folder for each process of a parallel test run."""
    folder = TemporaryDirectory(prefix="wsaios-", ignore_cleanup_errors=True)
    atexit.register(folder.cleanup)
    return folder
