"""Of a cancel and a replay of many tasks the later one holds, also when the earlier one was cut short."""

from collections import Counter

import pytest

from tests.unit.scheduler.rig import SPECS, Rig
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import (
    Act,
    LaneRegistered,
    OpenBatch,
    Reported,
    Scope,
    SealBatch,
    StageRows,
    Submit,
    Verb,
)
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Batch, LaneSpec, NewTask

ROWS = 2500
ALL = Scope("all")


def batches(count: int = 1) -> tuple[Rig, list[Scope]]:
    """Rows that wait, more than a sweep meets in one piece."""
    rig = Rig((*SPECS, LaneSpec("default", 0)))
    scopes = []
    for _ in range(count):
        number = rig.ask(lambda token: OpenBatch(token, Batch(0, 0, "echo", "default", 0)))
        rig.step(StageRows(None, number, NewTask("echo", b""), [b"{}"] * ROWS), SealBatch(None, number))
        scopes.append(Scope("batch", number))
    return rig, scopes


def say(rig: Rig, verb: Verb, scope: Scope) -> object:
    rig.now_us += 1
    return rig.ask(lambda token: Act(token, verb, scope))


def begin(rig: Rig, verb: Verb, scope: Scope, *, meets: bool = True) -> None:
    """The verb is written down, and has met its first rows."""
    rig.now_us += 1
    tables, before = rig.ledger.tables, len(rig.ledger.tables.live)
    rig.land(rig.launch(Act("begun", verb, scope)))
    while not any(component == "sweep" for component, _ in tables.facts) or (meets and len(tables.live) == before):
        rig.land(rig.launch())


def live(rig: Rig, scope: Scope) -> int:
    """How many rows of the batch have not ended."""
    shards = rig.ledger.tables.shards
    return Counter(shards[task.shard].batch for task in rig.ledger.tables.live.values())[scope.number]


@pytest.mark.parametrize("met", [0, 1000])
def test_a_cancel_holds_against_a_replay_that_a_crash_cut_short(met: int) -> None:
    rig, (batch,) = batches()
    assert say(rig, "cancel", batch) == ROWS
    begin(rig, "replay", batch, meets=met > 0)
    assert live(rig, batch) == met
    rig.visit()
    assert say(rig, "cancel", batch) == met
    rig.restart()
    assert live(rig, batch) == 0


@pytest.mark.parametrize("steps", range(5))
def test_a_cancel_holds_whenever_it_comes_during_a_replay(steps: int) -> None:
    rig, (batch,) = batches()
    say(rig, "cancel", batch)
    begin(rig, "replay", batch, meets=False)
    for _ in range(steps):
        rig.land(rig.launch())
    rig.land(rig.launch(Act("asked", "cancel", batch)))
    while rig.told:
        rig.land(rig.launch())
    assert live(rig, batch) == 0


def test_a_replay_holds_against_a_cancel_that_a_crash_cut_short() -> None:
    rig, (batch,) = batches()
    begin(rig, "cancel", batch)
    rig.visit()
    assert say(rig, "replay", batch) == 1000
    rig.restart()
    assert live(rig, batch) == ROWS


@pytest.mark.parametrize("first, then, left, met", [("cancel", "replay", ROWS, 2048), ("replay", "cancel", 0, 2000)])
def test_a_waiting_operation_gets_its_count_when_the_opposite_operation_arrives(
    first: Verb, then: Verb, left: int, met: int
) -> None:
    rig, (batch,) = batches()
    if first == "replay":
        say(rig, "cancel", batch)
    begin(rig, first, batch)
    rig.land(rig.launch(Act("asked", then, batch)))
    while rig.told:
        rig.land(rig.launch())
    assert (rig.replies["begun"], rig.replies["asked"]) == (met, met)
    assert live(rig, batch) == left


def test_a_cancel_of_everything_continues_but_for_a_batch_that_was_replayed() -> None:
    rig, (one, other) = batches(2)
    begin(rig, "cancel", ALL)
    rig.visit()
    say(rig, "replay", one)
    rig.restart()
    assert (live(rig, one), live(rig, other)) == (ROWS, 0)


def test_a_replay_of_everything_does_not_stop_a_cancel() -> None:
    rig, (batch,) = batches()
    begin(rig, "cancel", batch)
    rig.visit()
    assert say(rig, "replay", ALL) == 0
    rig.restart()
    assert live(rig, batch) == 0


def test_one_row_that_was_cancelled_or_replayed_since_stays_so() -> None:
    rig, (batch,) = batches()
    first = min(rig.ledger.tables.live)
    begin(rig, "cancel", batch)
    rig.visit()
    assert say(rig, "replay", Scope("task", first)) == State.READY
    rig.restart()
    assert list(rig.ledger.tables.live) == [first]

    begin(rig, "replay", batch)
    rig.visit()
    assert say(rig, "cancel", Scope("task", first + 1)) == State.CANCELLED
    rig.restart()
    assert live(rig, batch) == ROWS - 1


def test_nothing_starts_any_more_that_a_cancel_under_way_will_meet() -> None:
    rig = Rig((*SPECS, LaneSpec("default", 8)))
    number = rig.ask(lambda token: OpenBatch(token, Batch(0, 0, "echo", "default", 0)))
    rig.step(StageRows(None, number, NewTask("echo", b""), [b"{}"] * ROWS), SealBatch(None, number))
    began = [work.attempts[0] for work in rig.works]
    assert len(began) == 8
    rig.works.clear()
    free = Reported(None, [Ended(attempt.task, attempt.fence, Verdict.SUCCEEDED) for attempt in began])
    rig.land(rig.launch(Act("asked", "cancel", Scope("batch", number)), free))
    while rig.told:
        rig.land(rig.launch())
    assert (rig.works, rig.replies["asked"]) == ([], ROWS - 8)


def test_what_comes_after_a_cancel_of_everything_starts_beside_it() -> None:
    rig, _ = batches()
    begin(rig, "cancel", ALL)
    rig.land(rig.launch(LaneRegistered(LaneSpec("default", 8)), Submit("late", [NewTask("echo", b"{}")])))
    assert live(rig, Scope("batch", 0)) == 1
    while rig.told:
        rig.land(rig.launch())
    assert [work.attempts[0].task for work in rig.works] == rig.replies["late"]


def test_a_cancel_holds_up_nothing_in_other_lanes() -> None:
    rig = Rig((*SPECS, LaneSpec("default", 8), LaneSpec("other", 8)))
    for tenant in ("one", "two", "three"):
        rig.submit(*[NewTask("echo", b"{}", tenant=tenant)] * 1000)
    rig.works.clear()
    rig.now_us += 1
    other = Submit("late", [NewTask("echo", b"{}", lane="other")])
    rig.land(rig.launch(Act("asked", "cancel", Scope("lane", name="default")), other))
    assert [work.lane for work in rig.works] == ["other"]
