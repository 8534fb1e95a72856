"""A PostgreSQL ledger as the source or target of a ledger copy."""

import time
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from typing import Any, Final, TypeVar

import msgspec
from msgspec.structs import asdict

from wsaios.kernel.errors import Fenced, LedgerUnavailable
from wsaios.kernel.ports.failpoints import Failpoint, nothing
from wsaios.ledger.leadership import current_holder
from wsaios.ledger.postgres.commit import check_epoch, rollback
from wsaios.ledger.postgres.driver.address import address_of
from wsaios.ledger.postgres.driver.bridge import Bridge
from wsaios.ledger.postgres.driver.errors import DRIVER_ERRORS, translated
from wsaios.ledger.postgres.driver.session import Session, named
from wsaios.ledger.postgres.leadership import LockAcquirer, ReconnectGrace
from wsaios.ledger.postgres.ledger import PostgresLedger
from wsaios.ledger.postgres.partitions import BY_DAY, make_for
from wsaios.ledger.postgres.schema import require, upgrade, version_of
from wsaios.ledger.transfer import LOWEST, PAGE_BYTES, PAGE_ROWS, CopyProgress, HighWaterMarks, Row, Table, size_of

T = TypeVar("T")
_WAIT_S: Final = 5.0
_LEASE_US: Final = 10_000_000
_KEY_PARAMETERS: Final = ("first", "second", "third")


class PostgresCopyEndpoint:
    """Implements `CopyEndpoint` for a PostgreSQL ledger."""

    def __init__(self, url: str, who: str, failpoint: Failpoint = nothing) -> None:
        """Set up the endpoint; `who` identifies this process to others that find the ledger locked.

        Raises:
            InvalidInput: `url` is not a valid PostgreSQL ledger URL.
        """
        self._url = url
        self._address = address_of(url)
        self.name = self._address.name
        self.remedy = f"run DROP SCHEMA {self._address.schema} CASCADE in its database"
        self._who = who
        self._failpoint = failpoint
        self._sql = named("commit", "recovery", "copy")
        self._bridge = Bridge()
        self._opened: Session | None = None
        self._epoch = 0
        self._days: set[int] = set()

    def enter(self, *, make: bool) -> str:
        """Take the lock and return the last leader's session token. With `make`, create the ledger if it is missing."""
        return self._run(self._enter(make))

    def own(self, token: str, high_water: HighWaterMarks = LOWEST) -> None:
        """Become the leader under the given session token, and raise the id and clock high-water marks."""
        self._run(self._own(token, high_water))

    def renew(self) -> None:
        """Check that this process still owns the ledger, and extend its lease. Safe to call from any thread."""
        self._run(self._hold(LOWEST))

    def high_water(self) -> HighWaterMarks:
        """Return the high-water marks and the number of submissions in the intake."""
        return HighWaterMarks(*self._run(self._leader())[1:])

    def counts(self) -> dict[str, int]:
        """Return the number of rows in each table. Uses a second connection, so that the lease can still be renewed."""
        bridge = Bridge()
        try:
            with translated(self.name):
                return bridge.run(self._counts())
        finally:
            bridge.close()

    def page(self, table: Table, after: Row) -> list[Row]:
        """Return the next page of rows after the key `after`, or an empty list at the end of the table."""
        return self._run(self._page(table, after))

    def mark(self) -> CopyProgress | None:
        """Return the progress marker if this ledger is an unfinished copy, else None."""
        return self._run(self._mark())

    def begin(self, mark: CopyProgress) -> None:
        """Mark the ledger as an unfinished copy, which prevents schedulers from starting on it."""
        self._run(self._begin(mark))

    def add(self, table: Table, rows: Sequence[Row], mark: CopyProgress) -> None:
        """Write rows and the updated progress marker in one transaction."""
        self._run(self._add(table, rows, mark))

    def check(self) -> list[str]:
        """Run the ledger's consistency checks and return the problems found."""
        return PostgresLedger(self._url).check(half=True)

    def finish(self, high_water: HighWaterMarks) -> None:
        """Remove the progress marker, and continue from the source's epoch."""
        self._run(self._finish(high_water))

    def close(self) -> None:
        """Give up leadership and close the connection. Safe to call twice."""
        session = self._opened
        self._opened = None
        if session is not None:
            self._bridge.run(self._leave(session))
        self._bridge.close()

    def _run(self, work: Coroutine[Any, Any, T]) -> T:
        with translated(self.name):
            return self._bridge.run(work)

    @property
    def _session(self) -> Session:
        if self._opened is None:
            raise LedgerUnavailable(self.name, "it is not open; call enter() first")
        return self._opened

    async def _enter(self, make: bool) -> str:  # noqa: FBT001  # keyword-only in `enter`
        session = await Session.open(self._address, self._sql, "owner")
        try:
            await LockAcquirer(self.name, self._address.schema, session).enter(_WAIT_S, ReconnectGrace())
            made = await version_of(session, self.name, self._address.schema)
            if make and not (made and await session.value("copy_epoch")):
                await upgrade(session, self.name, self._address.schema, self._failpoint)
            await require(session, self.name, self._address.schema, any_schema=True)
            # A copy needs every table.
            await upgrade(session, self.name, self._address.schema, self._failpoint)
            ((token, *_),) = await session.rows("copy_owner")
        except BaseException:
            await session.close()
            raise
        self._opened = session
        return str(token)

    async def _own(self, token: str, high_water: HighWaterMarks) -> None:
        holder = current_holder("client", self._who, time.time_ns() // 1000)
        given = {**asdict(holder), "slot": 0, "session": token, "now_us": holder.since_us, "lease_us": _LEASE_US}
        ((self._epoch, *_),) = await self._session.rows("owner_take", **given)
        await self._hold(high_water)
        if high_water.id_high:
            await self._session.value("copy_ids_raise", id_high=high_water.id_high)

    async def _hold(self, high_water: HighWaterMarks) -> None:
        leader = {"epoch": self._epoch, "id_high": high_water.id_high, "now_us": high_water.clock_us}
        await check_epoch(self._session, self.name, leader, _LEASE_US)

    async def _leader(self) -> Row:
        (leader,) = await self._session.rows("copy_owner")
        return tuple(leader)

    async def _counts(self) -> dict[str, int]:
        session = await Session.open(self._address, self._sql, "maintenance")
        try:
            return {str(name): int(rows) for name, rows in await session.rows("copy_counts")}
        finally:
            await session.close()

    async def _page(self, table: Table, after: Row) -> list[Row]:
        size = 0

        def enough(row: Any) -> bool:
            nonlocal size
            size += size_of(tuple(row))
            return size >= PAGE_BYTES

        given = {**dict(zip(_KEY_PARAMETERS, after, strict=False)), "limit": PAGE_ROWS}
        return [tuple(row) for row in await self._session.page(f"copy_read_{table.name}", enough, **given)]

    async def _mark(self) -> CopyProgress | None:
        if not await self._session.value("copying_there"):
            return None
        ((source, token, place, last, rows),) = await self._session.rows("copy_mark_read")
        return CopyProgress(source, token, place, tuple(msgspec.msgpack.decode(last)), rows)

    async def _begin(self, mark: CopyProgress) -> None:
        async def make() -> None:
            await self._session.change("copy_mark_make", {})
            await self._session.change("copy_mark_begin", _mark_parameters(mark))

        await self._write(make)

    async def _add(self, table: Table, rows: Sequence[Row], mark: CopyProgress) -> None:
        async def put() -> None:
            await self._hold(LOWEST)
            if table.name in BY_DAY:
                await make_for(self._session, (row[0] for row in rows), time.time_ns() // 1000, self._days)
            await self._session.load(table.name, table.columns, rows)
            self._failpoint("copy.written")
            await self._session.change("copy_mark_advance", _mark_parameters(mark))

        await self._write(put)

    async def _finish(self, high_water: HighWaterMarks) -> None:
        async def unmark() -> None:
            await self._hold(LOWEST)
            given = {"epoch": self._epoch, "next": high_water.epoch, "clean": high_water.clean}
            await self._session.change("copy_owner_finish", given)
            await self._session.change("copy_mark_drop", {})

        await self._write(unmark)
        self._epoch = max(self._epoch, high_water.epoch)

    async def _write(self, work: Callable[[], Awaitable[None]]) -> None:
        """Run `work` in one transaction, and roll back if it raises."""
        await self._session.change("commit_begin", {})
        try:
            await work()
            await self._session.change("commit_end", {})
        except BaseException:
            await rollback(self._session)
            raise

    async def _leave(self, session: Session) -> None:
        # Best effort: the next leader completes whatever fails here.
        with suppress(*DRIVER_ERRORS, Fenced):
            if self._epoch:
                await session.change("owner_leave", {"epoch": self._epoch})
        await session.close()


def _mark_parameters(mark: CopyProgress) -> dict[str, Any]:
    given = mark._asdict()
    return {**given, "place": given.pop("table"), "last": msgspec.msgpack.encode(mark.last)}
