"""The simulated ledger's own part: owners that die, and commits that fail when told to."""

import pytest

from tests.conformance.ledger.ledger_owner import NOW_US, LedgerOwner, shard, task
from tests.doubles.ledger import CommitFault, SimLedger
from wsaios.kernel.errors import Fenced, LedgerOwned, LedgerUnavailable
from wsaios.kernel.ports.ledger import Commit, LiveAfter

ALL = LiveAfter(0, 99, 99)


@pytest.fixture
def ledger_owner() -> LedgerOwner:
    made = LedgerOwner(SimLedger())
    made.write(shards=[shard(1)])
    return made


def _sim(ledger_owner: LedgerOwner) -> SimLedger:
    assert isinstance(ledger_owner.ledger, SimLedger)
    return ledger_owner.ledger


@pytest.mark.parametrize("fault, written", [(CommitFault.LOST, []), (CommitFault.APPLIED, [1])])
def test_a_commit_fails_before_or_after_it_is_written(
    ledger_owner: LedgerOwner, fault: CommitFault, written: list[int]
) -> None:
    _sim(ledger_owner).fail_next(fault)
    with pytest.raises(LedgerUnavailable, match="may or may not have been written"):
        ledger_owner.add(task(1))
    with pytest.raises(LedgerUnavailable, match="reopen"):
        ledger_owner.ask(ALL)
    ledger_owner.reopen()
    assert [row.id for row in ledger_owner.ask(ALL).tasks] == written


def test_faults_come_one_commit_each_and_spare_mere_questions(ledger_owner: LedgerOwner) -> None:
    ledger_owner.add(task(1))
    _sim(ledger_owner).fail_next(CommitFault.LOST, CommitFault.APPLIED)
    assert [row.id for row in ledger_owner.ask(ALL).tasks] == [1]
    for number in (2, 3):
        with pytest.raises(LedgerUnavailable):
            ledger_owner.add(task(number))
        ledger_owner.reopen()
    ledger_owner.add(task(4))
    assert [row.id for row in ledger_owner.ask(ALL).tasks] == [1, 3, 4]


def test_a_crashed_owner_leaves_its_work_to_the_next(ledger_owner: LedgerOwner) -> None:
    ledger_owner.add(task(1))
    next_one = SimLedger(_sim(ledger_owner).tables)
    with pytest.raises(LedgerOwned, match="the suite"):
        next_one.open(NOW_US, "next")
    _sim(ledger_owner).crash()
    assert next_one.open(NOW_US, "next").ready_shards == [1]


def test_an_owner_that_was_taken_for_dead_is_fenced(ledger_owner: LedgerOwner) -> None:
    _sim(ledger_owner).tables.owner = ""
    next_one = SimLedger(_sim(ledger_owner).tables)
    next_one.open(NOW_US, "next")
    with pytest.raises(Fenced):
        ledger_owner.add(task(1))
    with pytest.raises(Fenced):
        ledger_owner.ledger.prune(NOW_US, 1)
    assert next_one.commit(Commit(2, NOW_US, questions=[ALL])).answers[0].tasks == []
    ledger_owner.ledger.close()
    next_one.commit(Commit(2, NOW_US, releases=[1]))
