"""Copy one ledger to another in small, resumable steps, then verify that both hold the same rows."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from hashlib import blake2b
from secrets import token_hex
from typing import Final, Protocol

import msgspec

from wsaios.kernel.errors import LedgerBroken, NotPossible, WsaiosError
from wsaios.kernel.ports.failpoints import Failpoint, nothing
from wsaios.ledger.transfer import TABLES, CopyEndpoint, CopyProgress, Table, unfinished

WHO: Final = "wsaios ledger copy"
_SESSION_PREFIX: Final = "copy-"
_RENEW_INTERVAL_S: Final = 1.0


class CopyListener(Protocol):
    """Receives progress reports from a ledger copy."""

    def phase(self, phase: str, total: int) -> None:
        """Report the start of a phase, ``move`` or ``verify``, that covers `total` rows."""

    def advance(self, done: int) -> None:
        """Report that `done` rows of the current phase are complete."""


class Copied(msgspec.Struct, frozen=True):
    """The result of a ledger copy.

    Attributes:
        tables: the number of rows in each table.
        earlier: how many of those rows an earlier run had already copied.
    """

    tables: dict[str, int]
    earlier: int

    @property
    def rows(self) -> int:
        """The total number of rows."""
        return sum(self.tables.values())


def copy(source: CopyEndpoint, target: CopyEndpoint, listener: CopyListener, failpoint: Failpoint = nothing) -> Copied:
    """Copy `source` to `target`, or resume an interrupted copy. This process owns both ledgers until it returns.

    Raises:
        LedgerOwned: a scheduler is running on one of the ledgers; the error names it.
        NotPossible: `target` holds other data, or `source` has changed since the copy began.
        Fenced: another leader took over one of the ledgers; its data is unharmed.
        LedgerBroken: a ledger is damaged, or the two differ after the copy.
        LedgerTooNew, LedgerUnavailable: a ledger cannot be used.
    """
    try:
        token = source.enter(make=False)
        half = source.mark()
        if half is not None:
            raise unfinished(source.name, half.source)
        token = token if token.startswith(_SESSION_PREFIX) else f"{_SESSION_PREFIX}{token_hex(8)}"
        source.own(token)
        _require_empty_intake(source)
        failpoint("copy.owned")
        mark = _prepare_target(source, target, token, failpoint)
        with _renewing_leases(source, target):
            counts = source.counts()
            total = sum(counts.values())
            if mark is not None:
                listener.phase("move", total)
                _move(source, target, listener, mark, failpoint)
                failpoint("copy.moved")
            _require_empty_intake(source, target)
            listener.phase("verify", total)
            _compare(source, target, listener, counts)
            failpoint("copy.compared")
            inconsistencies = target.check()
            if inconsistencies:
                # The two ledgers were just found to be equal, so the source has the same problems.
                problem = f"the ledger is inconsistent: {'; '.join(inconsistencies)}"
                raise LedgerBroken(source.name, f"{problem}; the identical copy in {target.name} is unfinished")
        # Detect a takeover by another leader before the copy is marked complete.
        source.renew()
        _require_empty_intake(source, target)
        if mark is not None:
            target.finish(source.high_water())
        failpoint("copy.finished")
        return Copied({table.name: counts[table.name] for table in TABLES}, total if mark is None else mark.rows)
    finally:
        target.close()
        source.close()


def _require_empty_intake(source: CopyEndpoint, target: CopyEndpoint | None = None) -> None:
    """Raise `NotPossible` if the source's intake holds submissions, because the intake is not copied.

    Pass `target` once the copy has begun: the error then also explains how to start over.
    """
    waiting = source.high_water().waiting
    if waiting:
        hint = "start a scheduler on it to admit them, stop the scheduler, and copy"
        if target is not None:
            hint = f"stop its clients, {hint} again from the start: {_remedy(target)}"
        raise NotPossible("copy", source.name, f"a ledger with {waiting:,} submissions still in its intake", hint)


def _remedy(target: CopyEndpoint) -> str:
    """Describe how to remove an unfinished copy, with a warning about submissions that exist only in its intake."""
    waiting = target.high_water().waiting
    lost = f" (its intake holds {waiting:,} submissions: resubmit them elsewhere first)" if waiting else ""
    return f"{target.remedy}{lost}"


def _prepare_target(
    source: CopyEndpoint, target: CopyEndpoint, token: str, failpoint: Failpoint
) -> CopyProgress | None:
    """Take leadership of the target and return the position from which to copy.

    Return None if the copy is already complete and no other process has owned the target since.
    """
    last = target.enter(make=True)
    failpoint("copy.entered")
    mark = target.mark()
    if mark is not None:
        _check_resumable(source, target, mark, token)
    elif last != token:
        target_counts = {**target.counts(), "intake": target.high_water().waiting}
        held = {name: rows for name, rows in target_counts.items() if rows}
        if held:
            what = ", ".join(f"{rows:,} in {name}" for name, rows in held.items())
            hint = "choose a new or empty ledger"
            raise NotPossible("copy to", target.name, f"not empty ({what})", hint)
        mark = CopyProgress(source.name, token, TABLES[0].name, TABLES[0].start, 0)
        # Write the marker before taking leadership: a ledger with the token but no marker counts as a complete copy.
        target.begin(mark)
    failpoint("copy.marked")
    target.own(token, source.high_water())
    return mark


def _check_resumable(source: CopyEndpoint, target: CopyEndpoint, mark: CopyProgress, token: str) -> None:
    """Raise `NotPossible` unless the unfinished copy in `target` was made from the current state of `source`."""
    if mark.word == token:
        return
    again = f"{_remedy(target)}, and copy again from the start"
    if mark.source != source.name:
        raise NotPossible(
            "copy to", target.name, f"an unfinished copy of {mark.source}", f"finish that one, or {again}"
        )
    state = f"an outdated partial copy ({mark.rows:,} rows): {source.name} has been used since the copy began"
    raise NotPossible("resume the copy in", target.name, state, again)


def _move(
    source: CopyEndpoint, target: CopyEndpoint, listener: CopyListener, mark: CopyProgress, failpoint: Failpoint
) -> None:
    names = [table.name for table in TABLES]
    done = mark.rows
    listener.advance(done)
    for table in TABLES[names.index(mark.table) :]:
        last = mark.last if table.name == mark.table else table.start
        while rows := source.page(table, last):
            last = table.key_of(rows[-1])
            done += len(rows)
            failpoint("copy.read")
            target.add(table, rows, mark._replace(table=table.name, last=last, rows=done))
            failpoint("copy.added")
            listener.advance(done)


def _compare(source: CopyEndpoint, target: CopyEndpoint, listener: CopyListener, counts: dict[str, int]) -> None:
    """Check that both ledgers have the same rows, by comparing the row count and digest of each table.

    Raises:
        LedgerBroken: a table differs.
    """
    done = 0
    target_counts = target.counts()
    for table in TABLES:
        (rows, digest) = _digest(source, table)
        (copied, other) = _digest(target, table)
        if not (rows == copied == counts[table.name] == target_counts[table.name] and digest == other):
            what = f"its {copied:,} rows of {table.name} do not match the {counts[table.name]:,} in {source.name}"
            raise LedgerBroken(target.name, f"{what}; {_remedy(target)}, and copy again from the start")
        done += rows
        listener.advance(done)


def _digest(side: CopyEndpoint, table: Table) -> tuple[int, int]:
    """Return a table's row count and the sum of its row digests, which does not depend on the order of the rows."""
    encoder = msgspec.msgpack.Encoder()
    last = table.start
    count = 0
    seen = 0
    while rows := side.page(table, last):
        last = table.key_of(rows[-1])
        count += len(rows)
        seen += sum(int.from_bytes(blake2b(encoder.encode(row), digest_size=16).digest()) for row in rows)
    return count, seen


@contextmanager
def _renewing_leases(*sides: CopyEndpoint) -> Iterator[None]:
    """Renew the leases from a background thread while the block runs, so that a slow step cannot outlast them."""
    ended = threading.Event()

    def renew_loop() -> None:
        while not ended.wait(_RENEW_INTERVAL_S):
            for side in sides:
                # The next step of the copy reports any error.
                with suppress(WsaiosError):
                    side.renew()

    thread = threading.Thread(target=renew_loop, name="wsaios-copy", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
