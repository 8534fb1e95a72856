"""The file, its connections, and commits that fail."""

import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import apsw
import pytest

from tests.conformance.ledger.ledger_owner import NOW_US, LedgerOwner, batch, outcome, shard, stored, task
from wsaios.kernel.errors import Fenced, LedgerBroken, LedgerOwned, LedgerUnavailable, NotRunning
from wsaios.kernel.ports.ledger import Commit, LiveAfter, Payload
from wsaios.kernel.states import State
from wsaios.ledger.sqlite import SqliteLedger
from wsaios.ledger.sqlite.connection import CHECKPOINT_PAGES
from wsaios.ledger.statements import migrations

ALL = LiveAfter(0, 1 << 62, 99)


class Trouble:
    """A failpoint that raises once it is told where."""

    def __init__(self) -> None:
        self.place = ""
        self.error: BaseException = apsw.IOError("the disk is gone")

    def __call__(self, place: str) -> None:
        if place == self.place:
            self.place = ""
            raise self.error


@pytest.fixture
def trouble() -> Trouble:
    return Trouble()


@pytest.fixture(params=["file", "memory"])
def owner(request: pytest.FixtureRequest, tmp_path: Path, trouble: Trouble) -> Iterator[LedgerOwner]:
    """An open ledger with shard 1, which fails where `trouble` says."""
    path = tmp_path / "work.db" if request.param == "file" else ":memory:"
    made = LedgerOwner(SqliteLedger(path, failpoint=trouble))
    made.write(shards=[shard(1)])
    yield made
    made.ledger.close()


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "work.db"


def _sql(path: Path, text: str) -> list[tuple[Any, ...]]:
    """Look into a ledger, or tamper with it, behind its back."""
    connection = apsw.Connection(str(path))
    try:
        return connection.execute(text).fetchall()
    finally:
        connection.close()


@pytest.mark.parametrize(
    "place, written", [("ledger.accepted", False), ("ledger.before_commit", False), ("ledger.after_commit", True)]
)
def test_a_failed_commit_must_be_read_again(owner: LedgerOwner, trouble: Trouble, place: str, written: bool) -> None:
    trouble.place = place
    with pytest.raises(LedgerUnavailable, match="the disk is gone") as caught:
        owner.add(task(1))
    assert isinstance(caught.value.__cause__, apsw.IOError)
    for call in (lambda: owner.ask(ALL), lambda: owner.ledger.prune(0, 1)):
        with pytest.raises(LedgerUnavailable, match="reopen"):
            call()
    epoch = owner.epoch
    assert owner.reopen().epoch == epoch + 1
    assert [row.id for row in owner.ask(ALL).tasks] == ([1] if written else [])
    owner.write(releases=[1])


def test_a_refused_commit_leaves_the_ledger_usable(owner: LedgerOwner) -> None:
    with pytest.raises(LedgerBroken):
        owner.write(accepted=[task(1, shard=9)])
    owner.add(task(1))
    assert owner.ask(ALL).tasks == [stored(task(1))]


def test_an_error_that_is_not_of_the_database_undoes_the_commit_too(owner: LedgerOwner, trouble: Trouble) -> None:
    trouble.place, trouble.error = "ledger.before_commit", KeyboardInterrupt()
    with pytest.raises(KeyboardInterrupt):
        owner.add(task(1))
    owner.add(task(1))
    with pytest.raises(UnicodeEncodeError):
        owner.write(facts=[("state", "\ud800", 1)])
    owner.add(task(2))


def test_an_owner_whose_epoch_was_taken_steps_down(path: Path) -> None:
    owner = LedgerOwner(SqliteLedger(path))
    owner.write(shards=[shard(1)])
    _sql(path, "UPDATE owner SET epoch = epoch + 1")
    with pytest.raises(Fenced):
        owner.add(task(1))
    with pytest.raises(Fenced):
        owner.ledger.prune(0, 1)
    assert owner.ask(ALL).tasks == []
    owner.ledger.close()


def test_a_transaction_of_another_program_is_named(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("wsaios.ledger.sqlite.connection.BUSY_MS", 1)
    owner = LedgerOwner(SqliteLedger(path))
    other = apsw.Connection(str(path))
    other.execute("BEGIN IMMEDIATE")
    with pytest.raises(LedgerUnavailable, match="another program has locked"):
        owner.write(releases=[1])
    other.execute("ROLLBACK")
    other.close()
    owner.reopen()
    owner.write(releases=[1])
    owner.ledger.close()


def test_a_failed_reopen_can_be_tried_again(path: Path) -> None:
    owner = LedgerOwner(SqliteLedger(path))
    owner.write(shards=[shard(1)])
    _sql(path, "PRAGMA user_version = 99")
    for _ in range(2):
        with pytest.raises(Exception, match="schema 99"):
            owner.reopen()
        with pytest.raises(LedgerUnavailable, match="not open"):
            owner.ask(ALL)
    with pytest.raises(LedgerOwned):
        SqliteLedger(path, lock_wait_s=0).open(1, "another")
    _sql(path, f"PRAGMA user_version = {len(migrations('sqlite'))}")
    owner.reopen()
    owner.write(releases=[1])
    owner.ledger.close()


@pytest.mark.parametrize("how", ["removed", "moved", "replaced"])
def test_a_file_that_is_gone_takes_no_commit_and_is_not_made_anew(path: Path, how: str) -> None:
    owner, old = LedgerOwner(SqliteLedger(path)), path.with_name("old.db")
    owner.write(shards=[shard(1)])
    if how == "removed":
        for each in path.parent.glob("work.db*"):
            each.unlink()
    else:
        path.rename(old)
    if how == "replaced":
        path.touch()
    there = sorted(path.parent.iterdir())
    for call in (lambda: owner.add(task(1)), owner.reopen, owner.reopen):
        with pytest.raises(LedgerBroken, match=r"work\.db: the file was removed, moved or replaced"):
            call()
    assert sorted(path.parent.iterdir()) == there
    owner.ledger.close()
    if how == "moved":
        # Nothing is left in the log, which has another name than the file now.
        assert _sql(old, "SELECT id FROM live") == [(1,)]
    # A new owner gets what is there now.
    owner = LedgerOwner(owner.ledger)
    owner.write(shards=[shard(1)])
    owner.ledger.close()


def test_a_file_that_is_put_back_is_gone_on_with(path: Path) -> None:
    owner, away = LedgerOwner(SqliteLedger(path)), path.with_name("away.db")
    owner.write(shards=[shard(1)])
    path.rename(away)
    with pytest.raises(LedgerBroken):
        owner.add(task(1))
    away.rename(path)
    owner.reopen()
    owner.add(task(2))
    assert [row.id for row in owner.ask(ALL).tasks] == [1, 2]
    owner.ledger.close()


def test_a_file_is_found_by_a_relative_path_and_a_link_from_any_folder(
    path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "link.db").symlink_to(path)
    (tmp_path / "elsewhere").mkdir()
    monkeypatch.chdir(tmp_path)
    owner = LedgerOwner(SqliteLedger("link.db"))
    monkeypatch.chdir(tmp_path / "elsewhere")
    owner.reopen()
    owner.write(shards=[shard(1)])
    owner.add(task(1))
    owner.ledger.close()
    assert _sql(path, "SELECT count(*) FROM live") == [(1,)]


def test_a_failed_open_releases_the_lock(path: Path) -> None:
    path.write_bytes(b"no database" * 1000)
    ledger = SqliteLedger(path)
    with pytest.raises(LedgerBroken):
        ledger.open(1, "first")
    path.unlink()
    second = SqliteLedger(path, lock_wait_s=0)
    second.open(1, "second")
    second.close()


def test_closing_records_a_clean_shutdown(path: Path) -> None:
    def clean() -> Any:
        return _sql(path, "SELECT clean FROM owner")[0][0]

    ledger = SqliteLedger(path)
    ledger.open(1, "me")
    assert clean() == 0
    ledger.close()
    assert clean() == 1
    _sql(path, "UPDATE owner SET clean = 0")
    client = SqliteLedger(path)
    client.open_as_client(1, "a client")
    client.close()
    assert clean() == 0


def test_closing_moves_the_log_into_the_file(path: Path) -> None:
    owner = LedgerOwner(SqliteLedger(path))
    owner.write(shards=[shard(1)])
    owner.add(*(task(number) for number in range(1, 500)))
    reads = owner.ledger.reads()
    assert reads.totals().size_bytes > path.stat().st_size
    owner.ledger.close()
    assert sorted(each.name for each in path.parent.iterdir()) == ["work.db", "work.db.lock"]


def test_the_log_is_written_over_and_does_not_grow_without_end(path: Path) -> None:
    owner = LedgerOwner(SqliteLedger(path, synchronous="OFF"))
    owner.write(shards=[shard(1)])
    log = path.with_name("work.db-wal")
    for round_ in range(40):
        first = 1 + round_ * 200
        tasks = owner.add(*(task(number) for number in range(first, first + 200)))
        owner.end(*(outcome(row) for row in tasks), results=[Payload(row.id, 2, bytes(4000)) for row in tasks])
    assert log.stat().st_size < 3 * CHECKPOINT_PAGES * 4096
    owner.ledger.close()


def test_everyone_waits_for_the_sync(path: Path) -> None:
    made: list[apsw.Connection] = []
    apsw.connection_hooks.append(made.append)
    try:
        ledger = SqliteLedger(path)
        ledger.open(1, "me")
    finally:
        apsw.connection_hooks.remove(made.append)
    (writer,) = made
    assert (writer.pragma("synchronous"), writer.pragma("journal_mode")) == (2, "wal")
    assert (writer.pragma("mmap_size"), writer.pragma("wal_autocheckpoint")) == (0, CHECKPOINT_PAGES)
    ledger.close()


def test_only_the_writer_can_write(path: Path) -> None:
    made: list[apsw.Connection] = []
    ledger = SqliteLedger(path)
    ledger.open(1, "me")
    apsw.connection_hooks.append(made.append)
    try:
        ledger.reads()
    finally:
        apsw.connection_hooks.remove(made.append)
    with pytest.raises(apsw.ReadOnlyError):
        made[0].execute("DELETE FROM live")
    ledger.close()


def test_reads_need_no_owner(path: Path) -> None:
    owner = LedgerOwner(SqliteLedger(path))
    owner.write(shards=[shard(1)])
    owner.add(task(1))
    beside = SqliteLedger(path).reads()
    owner.add(task(2))
    assert beside.totals().live == {2: 2}
    owner.ledger.close()
    alone = SqliteLedger(path)
    assert alone.reads().totals().live == {2: 2}
    assert alone.check() == []
    alone.close()


def test_reads_of_a_ledger_that_does_not_exist_say_so(path: Path) -> None:
    with pytest.raises(LedgerUnavailable, match="no such ledger"):
        SqliteLedger(path).reads()
    with pytest.raises(LedgerUnavailable, match="no such ledger"):
        SqliteLedger(path).check()
    assert not path.exists()


def test_reads_and_commits_continue_beside_each_other(owner: LedgerOwner) -> None:
    reads = owner.ledger.reads()
    seen: list[int] = []
    done = threading.Event()

    def look() -> None:
        while not done.is_set():
            seen.append(sum(reads.totals().live.values()))

    reader = threading.Thread(target=look)
    reader.start()
    for number in range(1, 101):
        owner.add(task(2 * number), task(2 * number + 1))
    done.set()
    reader.join()
    assert all(count % 2 == 0 for count in seen)
    assert seen == sorted(seen)


def test_an_outcome_cannot_be_changed_even_with_plain_sql(path: Path) -> None:
    owner = LedgerOwner(SqliteLedger(path))
    owner.write(shards=[shard(1)])
    owner.end(outcome(owner.add(task(1))[0], State.FAILED))
    with pytest.raises(apsw.ConstraintError, match="written once"):
        _sql(path, "UPDATE outcome SET state = 6")
    with pytest.raises(apsw.ConstraintError, match="UNIQUE"):
        _sql(path, "INSERT INTO outcome SELECT * FROM outcome")
    owner.ledger.close()


def test_opening_ten_times_more_shards_and_batches_is_complete(path: Path) -> None:
    owner = LedgerOwner(SqliteLedger(path))
    owner.write(shards=[shard(number) for number in range(1, 301)])
    owner.write(batches=[batch(number, rows=number % 2) for number in range(1, 301)])
    owner.add(*(task(number, shard=number, state=2 + number % 2) for number in range(1, 301)))
    owner.ledger.close()
    ledger = SqliteLedger(path)
    opening = ledger.open(NOW_US, "next")
    assert opening.ready_shards == list(range(2, 301, 2))
    assert [row.id for row in opening.running] == list(range(1, 301, 2))
    assert [row.id for row in opening.batches] == list(range(1, 301, 2))
    assert len(opening.shards) == 300
    ledger.close()


def test_two_ledgers_in_memory_are_two(trouble: Trouble) -> None:
    first, second = LedgerOwner(SqliteLedger(":memory:")), LedgerOwner(SqliteLedger("sqlite:///:memory:"))
    first.write(shards=[shard(1)])
    first.add(task(1))
    assert second.ask(ALL).tasks == []
    assert second.ledger.commit(Commit(second.epoch, NOW_US, questions=[ALL])).answers[0].tasks == []
    first.ledger.close()
    second.ledger.close()


def test_a_closed_ledger_leaves_no_connection_open(path: Path) -> None:
    ledger = SqliteLedger(path)
    ledger.open(1, "me")
    ledger.reads().totals()
    kept_open = ledger.reads()
    ledger.reopen(2)
    assert ledger.check() == []
    ledger.close()
    assert [each.filename for each in apsw.connections() if each.filename == str(path)] == []
    with pytest.raises(NotRunning):
        kept_open.totals()
