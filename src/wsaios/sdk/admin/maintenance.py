"""Back up, restore, prune, repair and read a whole ledger without running a scheduler."""

import asyncio
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Final

from wsaios.bootstrap.clock import SystemClock
from wsaios.bootstrap.ledgers import ledger_of
from wsaios.bootstrap.settings import Settings
from wsaios.definitions.calls import seconds
from wsaios.kernel.errors import InvalidInput, LedgerOwned, LedgerUnavailable, NotPossible
from wsaios.kernel.message import option
from wsaios.kernel.ports.ledger import Reads
from wsaios.kernel.reports.views import amount
from wsaios.ledger.location import Location, is_service, ledger_url, locate
from wsaios.ledger.postgres.driver.address import dump_command, restore_command
from wsaios.ledger.sqlite import SqliteLedger
from wsaios.ledger.sqlite.backup import backup as copy_of_file
from wsaios.ledger.sqlite.erasing import SMALL_BYTES
from wsaios.ledger.sqlite.restore import restore as restore_file
from wsaios.scheduler.runtime.clock_check import check_clock
from wsaios.scheduler.runtime.prune import retention_of
from wsaios.scheduler.runtime.sweeps.blobs import BlobSweep
from wsaios.scheduler.runtime.sweeps.steps import StepSweep

MAX_DAYS: Final = 36_500.0
_DAY_S: Final = 86_400
_ROWS: Final = 1000
_HOLD_S: Final = 1.0
_PAUSE_S: Final = 0.05


def backup(ledger: str | None, file: str, advance: Callable[[int, int], None]) -> int:
    """Copy a SQLite ledger to a file, even while a scheduler is running, and return its size in bytes.

    `advance` is called after each step with the bytes copied and the total.

    Raises:
        InvalidInput: the file must not or cannot be written, or the ledger address is invalid.
        NotPossible: the ledger is on PostgreSQL; the message gives the command that backs it up.
        LedgerBroken, LedgerUnavailable: the ledger cannot be read.
    """
    url = ledger_url(ledger)
    location = locate(url)
    if location.remote:
        raise NotPossible("back up", location.name, "a PostgreSQL ledger", f"run: {dump_command(url, file)}")
    require_file(location)
    return copy_of_file(location, file, advance)


def restore(ledger: str | None, file: str, advance: Callable[[int, int], None]) -> Path | None:
    """Replace a SQLite ledger with a copy of a backup. Return the replaced ledger's new path, if there was one.

    Raises:
        InvalidInput: the file does not exist, or the ledger address is invalid.
        NotPossible: a scheduler is running, or the ledger is on PostgreSQL; the message then gives the command.
        LedgerBroken, LedgerTooNew, LedgerUnavailable: the backup cannot be used, or the ledger cannot be replaced.
    """
    url = ledger_url(ledger)
    location = locate(url)
    if location.remote:
        command = restore_command(url, file, time.strftime("wsaios_replaced_%Y%m%d_%H%M%S", time.gmtime()))
        raise NotPossible(
            "restore", location.name, "a PostgreSQL ledger", f"stop every process that uses it, and run: {command}"
        )
    if location.path is None:
        require_file(location)
    with _refusing_if_owned("restore", location):
        return restore_file(location, file, advance)


def repair_clock(ledger: str | None) -> tuple[int, int]:
    """Set the ledger's time back to the clock's. Return how far, in microseconds, and how many tasks moved with it.

    Raises:
        InvalidInput: the ledger address is invalid.
        NotPossible: a scheduler is running.
        LedgerBroken, LedgerTooNew, LedgerUnavailable: the ledger cannot be read or written.
    """
    url = ledger_url(ledger)
    clock = SystemClock()
    location = locate(url)
    require_file(location)
    with _refusing_if_owned("repair", location), closing(ledger_of(url, Settings(only_client=True))) as store:
        if location.remote:
            store.reads().latest_us()  # fails if there is no ledger, which opening would create
        latest_us = store.open(clock.now_us(), "ledger repair-clock").clock_us
        now_us = clock.now_us()
        return (latest_us - now_us, store.set_time_back(now_us)) if latest_us > now_us else (0, 0)


def compact(ledger: str | None, not_erased: str = "") -> str:
    """After a deletion, rewrite a SQLite ledger of any size. Return what the user must still do, or an empty string.

    `not_erased` is the reason why a scheduler could not rewrite it, if it has tried.
    """
    remains = "deleted text may remain in the ledger's files"
    retried = not_erased and f"{remains}: {not_erased}; the scheduler tries again every ten minutes"
    url = ledger_url(ledger)
    if is_service(url):
        return retried
    location = locate(url)
    if location.remote:
        return "PostgreSQL keeps deleted text in its files until its operator runs VACUUM FULL, and in its log"
    try:
        with closing(SqliteLedger(url, lock_wait_s=_HOLD_S)) as store:
            store.open_as_client(SystemClock().now_us(), "ledger compaction")
            return (
                "" if store.compact() else f"{remains} while another program reads it; then run `wsaios ledger prune`"
            )
    except LedgerOwned:
        # The scheduler has rewritten a small ledger itself.
        is_small = location.path is None or location.path.stat().st_size <= SMALL_BYTES
        return retried if is_small else f"parts of {remains}; stop the scheduler and run `wsaios ledger prune`"
    except LedgerUnavailable as error:
        return f"{remains}, because it cannot be rewritten: {error.reason}; then run `wsaios ledger prune`"


def prune(ledger: str | None, older_than_days: float | None) -> int:
    """Delete work that finished more than `older_than_days` ago, and return the number of rows deleted.

    None means the ledger's retention time. Rows of a kept batch stay. No scheduler may be running; the ledger is held
    for a second at a time, so that one can start.

    Raises:
        InvalidInput: the number of days or the ledger address is invalid.
        NotPossible: a scheduler owns the ledger and prunes it itself, or submitted work is still in the intake.
        LedgerBroken, LedgerTooNew, LedgerUnavailable: the ledger cannot be read or written, or a scheduler must start
            on it first.
    """
    age_s = None
    if older_than_days is not None:
        age_s = seconds(option("older_than_days"), older_than_days, 0, MAX_DAYS, what="number of days") * _DAY_S
    url = ledger_url(ledger)
    location = locate(url)
    require_file(location)
    clock = SystemClock()
    removed = 0
    more = True
    while more:
        try:
            deleted, more = _prune_briefly(url, clock, age_s)
        except LedgerOwned as error:
            hint = "a scheduler prunes finished work itself, after Settings(retention_s=…); stop it to prune now"
            done = f"; {removed} rows were removed before it started" if removed else ""
            raise NotPossible("prune", location.name, f"in use by {error.owner}", hint + done) from error
        removed += deleted
        if more:
            time.sleep(_PAUSE_S)
    return removed


@contextmanager
def reading_of(ledger: str | None) -> Iterator[Reads]:
    """Open a ledger for reading, even while a scheduler is running.

    Raises:
        InvalidInput: the ledger address is invalid.
        LedgerBroken, LedgerTooNew, LedgerUnavailable: the ledger cannot be read.
    """
    url = ledger_url(ledger)
    require_file(locate(url))
    with closing(ledger_of(url, Settings(only_client=True))) as store:
        yield store.reads()


@contextmanager
def _refusing_if_owned(verb: str, location: Location) -> Iterator[None]:
    try:
        yield
    except LedgerOwned as error:
        raise NotPossible(verb, location.name, f"in use by {error.owner}", "stop it and its standbys first") from error


def _prune_briefly(url: str, clock: SystemClock, age_s: float | None) -> tuple[int, bool]:
    """Hold the ledger briefly and prune in small steps; return the rows deleted and whether more may remain."""
    with closing(ledger_of(url, Settings(only_client=True))) as store:
        # Read first, to fail on a missing or older ledger: opening would create or migrate it.
        store.reads()
        opening = store.open(clock.now_us(), "ledger prune")
        location = locate(url)
        if location.remote:
            _refuse_pending_intake(url, location.name)
        check_clock(store.name, opening.clock_us, clock.now_us())
        clock.not_before(opening.clock_us)
        retention_us = int((retention_of(opening.facts) if age_s is None else age_s) * 1e6)
        removed = 0
        deleted = _ROWS
        until_s = time.monotonic() + _HOLD_S
        while deleted >= _ROWS:
            deleted = store.prune(clock.now_us() - retention_us, _ROWS)
            removed += deleted
            if time.monotonic() >= until_s:
                break
        if deleted >= _ROWS:
            return removed, True
        steps = StepSweep(store)
        blobs = BlobSweep(store, clock.now_us() - retention_us)
        while steps.step(opening.epoch, clock.now_us()) or blobs.step(opening.epoch, clock.now_us()):
            store.renew()
        # The children of the deleted tasks can go now.
        return removed + steps.deleted + blobs.deleted, steps.deleted > 0


def _refuse_pending_intake(url: str, name: str) -> None:
    """Refuse to prune while tasks are in the intake, because their dependencies must not be deleted."""
    from wsaios.ledger.postgres.connection import SharedConnection  # noqa: PLC0415  # optional driver

    async def ask() -> int:
        connection = SharedConnection(url)
        try:
            ((pending,),) = await connection.rows("intake_total")
        finally:
            await connection.close()
        return int(pending)

    pending = asyncio.run(ask())
    if pending:
        hint = "start a scheduler on it, which admits them and prunes finished work itself"
        raise NotPossible("prune", name, f"a ledger with {amount(pending, 'task')} still in the intake", hint)


def require_file(location: Location) -> None:
    """Check that the file of a SQLite ledger exists. A PostgreSQL ledger has none, and passes.

    Raises:
        InvalidInput: the ledger is in memory.
        LedgerUnavailable: the file does not exist.
    """
    if location.remote:
        return
    if location.path is None:
        raise InvalidInput("ledger", "a ledger in memory is private to its process; use a file")
    if not location.path.exists():
        raise LedgerUnavailable.missing(location.name)
