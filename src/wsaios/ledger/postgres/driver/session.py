"""A PostgreSQL connection that runs named statements."""

import asyncio
import math
import re
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from typing import Any, Final, Literal, NamedTuple

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.ledger.postgres.driver.address import PostgresAddress
from wsaios.ledger.postgres.driver.connect import Connected, connect
from wsaios.ledger.postgres.driver.errors import DRIVER_ERRORS, READ_ONLY
from wsaios.ledger.postgres.driver.watchdog import Watchdog
from wsaios.ledger.statements import statements

Purpose = Literal["owner", "commits", "reader", "maintenance", "intake"]
_RESPONSE_TIMEOUT_S: Final = 60.0
CLOSE_TIMEOUT_S: Final = 2.0
_PREFETCH: Final = 64
_ENCODING: Final = "UTF8"
_REMEDY: Final = "create one with: createdb --encoding=UTF8 --locale=C --template=template0 NAME"
_PARAMETER: Final = re.compile(r"(?<!:):([a-z_]+)")
# Plan each statement once, and always with indexes: the statistics may describe a table that was empty a moment ago.
_BY_INDEX: Final = {
    "plan_cache_mode": "force_generic_plan",
    "enable_seqscan": "off",
    "enable_bitmapscan": "off",
    "enable_hashjoin": "off",
    "enable_mergejoin": "off",
}
# Override the role's or database's defaults, which are meant for other clients. Sessions enforce their own timeouts.
_OVERRIDES: Final = {"statement_timeout": "0", "default_transaction_read_only": "off"}
_WRITING: Final = {**_BY_INDEX, "synchronous_commit": "on", "default_transaction_isolation": "read committed"}
_SETTINGS: Final[Mapping[Purpose, Mapping[str, str]]] = {
    "owner": _WRITING,
    "commits": _WRITING,
    "reader": {**_BY_INDEX, "default_transaction_read_only": "on"},
    "maintenance": {},
    "intake": _WRITING,
}


class Statement(NamedTuple):
    """A statement in the driver's format; `parameters` holds the names of $1, $2, …."""

    text: str
    parameters: tuple[str, ...]


def named(*families: str) -> Mapping[str, Statement]:
    """Load the statements of the given query files, keyed by name, with their parameters numbered."""
    return {name: _numbered(text) for name, text in statements("postgres", *families).items()}


def _numbered(text: str) -> Statement:
    parameters: dict[str, int] = {}

    def number(match: re.Match[str]) -> str:
        return f"${parameters.setdefault(match[1], len(parameters) + 1)}"

    return Statement(_PARAMETER.sub(number, text), tuple(parameters))


@cache
def _watchdog_sql() -> str:
    return named("watchdog")["forgotten"].text


async def _move_to_primary(replica: Connected, address: PostgresAddress, settings: Mapping[str, str]) -> Connected:
    """Replace a connection to a replica by one to the primary, if that is among the address's hosts."""
    connected = None
    try:
        connected = await connect(address.primary_only(), settings)
    except DRIVER_ERRORS:
        connected = replica
    finally:
        if connected is not replica:
            replica.connection.terminate()
    return connected


class Session:
    """One connection to a PostgreSQL ledger, monitored by a watchdog. The caller translates driver errors."""

    def __init__(
        self, connected: Connected, address: PostgresAddress, sql: Mapping[str, Statement], limit_s: float
    ) -> None:
        self._connection = connected.connection
        self._sql = sql
        self.is_replica = connected.is_replica
        # A replica knows nothing of the primary's sessions, so the watchdog would take each of them for dead.
        probed = address if connected.is_replica else address.primary_only()
        self.watchdog = Watchdog(connected.connection, connected.pid, probed.dsn, _watchdog_sql(), limit_s)
        self._watch = self.watchdog.watch
        self.pid = connected.pid
        self.ledger = address.name

    @classmethod
    async def open(
        cls, address: PostgresAddress, sql: Mapping[str, Statement], purpose: Purpose, *, prefer_primary: bool = False
    ) -> Session:
        """Connect with the settings for `purpose`. Unqualified table names resolve to the ledger's schema.

        With `prefer_primary`, the session is on a replica only if none of the address's hosts is a primary.

        Raises:
            LedgerUnavailable: the database's encoding is not UTF8. Other encodings cannot store every string, and
            SQL_ASCII does not validate what it stores. Or a pooler does not give the connection its own session.
        """
        settings = {
            "search_path": f'"{address.schema}"',
            "application_name": f"wsaios {purpose}",
            "jit": "off",
            **{name: value for name, value in _OVERRIDES.items() if name not in address.dsn},
            **_SETTINGS[purpose],
        }
        connected = await connect(address, settings)
        if prefer_primary and connected.is_replica:
            connected = await _move_to_primary(connected, address, settings)
        session = cls(connected, address, sql, math.inf if purpose == "maintenance" else _RESPONSE_TIMEOUT_S)
        # The server reports its encoding at startup, but a proxy in front of it may not pass that on.
        encoding = getattr(connected.connection.get_settings(), "server_encoding", _ENCODING)
        if encoding != _ENCODING:
            await session.close()
            reason = f"the database is encoded in {encoding}, and a ledger needs {_ENCODING}; {_REMEDY}"
            raise LedgerUnavailable(address.name, reason)
        return session

    def require_primary(self) -> None:
        """Raise `LedgerUnavailable` if the server is a replica. The caller then closes the session.

        A session that stayed on the replica would never reach the primary to which the address leads later.
        """
        if self.is_replica:
            raise LedgerUnavailable(self.ledger, READ_ONLY)

    async def rows(self, name: str, **given: Any) -> list[Any]:
        """Run a named statement and return its rows."""
        text, parameters = self._sql[name]
        rows: list[Any] = await self._watch(
            self._connection.fetch(text, *[given[parameter] for parameter in parameters])
        )
        return rows

    async def page(self, name: str, enough: Callable[[Any], bool], **given: Any) -> list[Any]:
        """Return a statement's rows up to and including the first for which `enough` is true, using a cursor."""
        return await self._watch(self._page(name, enough, given))

    async def load(self, table: str, columns: Sequence[str], rows: Sequence[Sequence[Any]]) -> None:
        """Bulk-load rows into a table with COPY."""
        await self._watch(self._connection.copy_records_to_table(table, records=rows, columns=columns))

    async def value(self, name: str, **given: Any) -> Any:
        """Run a named statement and return the first column of its first row, or None if it returns no row."""
        rows = await self.rows(name, **given)
        return rows[0][0] if rows else None

    async def change(self, name: str, given: Mapping[str, Any]) -> int:
        """Run a named write statement and return the number of rows it changed."""
        text, parameters = self._sql[name]
        tag: str = await self._watch(self._connection.execute(text, *[given[parameter] for parameter in parameters]))
        count = tag.rpartition(" ")[2]
        return int(count) if count.isdecimal() else 0

    async def script(self, text: str, *values: Any) -> None:
        """Run a SQL script, which may contain several statements unless it has `values` for $1, $2, …."""
        await self._watch(self._connection.execute(text, *values))

    async def listen(self, channel: str, on_notify: Callable[[], None]) -> None:
        """Call `on_notify` on the event loop for each notification on `channel`, and when the connection ends."""
        await self.receive(channel, lambda _: on_notify(), on_notify)

    async def receive(self, channel: str, on_payload: Callable[[str], None], on_end: Callable[[], None]) -> None:
        """Call `on_payload` for each notification on `channel`, and `on_end` when the connection ends."""
        await self._watch(self._connection.add_listener(channel, lambda *notification: on_payload(notification[-1])))
        self._connection.add_termination_listener(lambda _: on_end())

    async def end_implicit_transaction(self) -> None:
        """End the transaction that a cancelled statement may have left open, or else drop the connection.

        Preparing a statement begins a transaction on the server, and only running a statement ends it. Until then, the
        tables stay locked against schema changes, and no transaction with another isolation level can begin.
        """
        try:
            await self.script("SELECT 1")
        except DRIVER_ERRORS:
            self.abandon()
        except asyncio.CancelledError:
            self.abandon()
            raise

    def closed(self) -> bool:
        """Return whether the connection is known to be closed."""
        return bool(self._connection.is_closed())

    def abandon(self) -> None:
        """Drop the connection immediately, without notifying the server."""
        self._connection.terminate()

    async def close(self) -> None:
        """Close the connection gracefully, or drop it if the server does not respond."""
        try:
            await self._connection.close(timeout=CLOSE_TIMEOUT_S)
        except DRIVER_ERRORS:
            self._connection.terminate()

    async def _page(self, name: str, enough: Callable[[Any], bool], given: Mapping[str, Any]) -> list[Any]:
        text, parameters = self._sql[name]
        rows: list[Any] = []
        async with self._connection.transaction(readonly=True):
            async for row in self._connection.cursor(
                text, *[given[parameter] for parameter in parameters], prefetch=_PREFETCH
            ):
                rows.append(row)
                if enough(row):
                    break
        return rows
