"""The second way in: what people and gateways ask."""

import pytest

from tests.conformance.ledger.ledger_owner import (
    Another,
    LedgerOwner,
    arguments,
    batch,
    kept,
    outcome,
    shard,
    stored,
    task,
)
from wsaios.kernel.errors import NotRunning
from wsaios.kernel.functions.durable import FUNCTIONS, SIGNALS, STEPS, prefix_of, step_key
from wsaios.kernel.ports.ledger import PausedKeys, Payload, TaskView
from wsaios.kernel.states import State
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task_log import AttemptLog, storing

FIRST = (1 << 22) + 5


def _mixed(owner: LedgerOwner) -> None:
    """Tasks 1…5 in every live state, 6…10 ended in every way."""
    owner.add(*(task(number, number) for number in range(1, 6)))
    ended = owner.add(*(task(number) for number in range(6, 11)))
    owner.end(*(outcome(row, State(row.id)) for row in ended))


def test_a_view_of_a_live_task_has_everything(owner: LedgerOwner) -> None:
    (one,) = owner.add(task(7, State.RUNNING, fence=2), spilled=[(7, 0, "[[1,1,1,null]]")])
    view = owner.ledger.reads().task_view(7)
    assert view == TaskView(shard(1), live=stored(one), payload=arguments(7), spilled=["[[1,1,1,null]]"])


def test_tasks_are_read_by_id_with_their_shards_and_without_their_data(owner: LedgerOwner) -> None:
    _mixed(owner)
    reads = owner.ledger.reads()
    views = sorted(reads.tasks_by_id([7, 99, 2, 6]), key=lambda view: view.row.id)
    assert views == [view for view in reads.task_list((), 0, 10) if view.row.id in {2, 6, 7}]
    assert [(view.shard, view.payload, view.result) for view in views] == [(shard(1), None, None)] * 3
    assert reads.tasks_by_id([]) == reads.tasks_by_id([99]) == []


def test_arguments_are_read_for_live_and_ended_tasks_that_exist(owner: LedgerOwner) -> None:
    _mixed(owner)
    assert owner.ledger.reads().payloads([2, 7, 99]) == {2: arguments(2), 7: arguments(7)}
    assert owner.ledger.reads().payloads([99]) == {}


def test_a_view_of_an_ended_task_has_arguments_and_result(owner: LedgerOwner) -> None:
    (one,) = owner.add(task(7))
    gone = outcome(one, codec=1)
    owner.end(gone, results=[Payload(7, 1, b"\x00\xff")])
    view = owner.ledger.reads().task_view(7)
    assert view == TaskView(
        shard(1), outcome=kept(gone, size=2), payload=arguments(7), result=Payload(7, 1, b"\x00\xff")
    )


def test_a_view_of_an_unknown_task_is_none(owner: LedgerOwner) -> None:
    assert owner.ledger.reads().task_view(7) is None


def test_ends_returns_finished_tasks_with_results_and_lists_unknown_ids(owner: LedgerOwner) -> None:
    rows = owner.add(*(task(number) for number in (7, 8, 9)))
    seven, nine = outcome(rows[0], codec=1), outcome(rows[2], State.FAILED)
    owner.end(nine, seven, results=[Payload(7, 1, b"\x00\xff")])
    told = owner.ledger.reads().ends([9, 3, 8, 7, 2])
    handler = shard(1).handler
    ended = sorted(told[0], key=lambda each: each[0].id)
    assert ended == [(kept(seven, size=2), b"\x00\xff", handler), (kept(nine), b"", handler)]
    assert told[1] == [3, 2]
    assert owner.ledger.reads().ends([8]) == ([], [])


def test_a_list_has_live_and_ended_tasks_by_id(owner: LedgerOwner) -> None:
    _mixed(owner)
    views = owner.ledger.reads().task_list([], 0, 100)
    states = [(view.live or view.outcome) for view in views]
    assert [(row.id, row.state) for row in states if row is not None] == [(number, number) for number in range(1, 11)]
    assert {view.shard for view in views} == {shard(1)}
    assert all(view.payload is None and view.result is None for view in views)


@pytest.mark.parametrize(
    "states, after, limit, expected",
    [
        ([2], 0, 9, [2]),
        ([3], 0, 9, [3]),
        ([1, 4, 9], 0, 9, [1, 4, 9]),
        ([7], 0, 9, [7]),
        ([6, 2, 3], 2, 9, [3, 6]),
        ([], 4, 3, [5, 6, 7]),
        ([5, 10], 0, 1, [5]),
        ([8], 8, 9, []),
    ],
)
def test_a_list_may_be_of_some_states_and_of_a_page(
    owner: LedgerOwner, states: list[int], after: int, limit: int, expected: list[int]
) -> None:
    _mixed(owner)
    views = owner.ledger.reads().task_list(states, after, limit)
    assert [row.id for row in (view.live or view.outcome for view in views) if row is not None] == expected


def test_ahead_counts_ready_tasks_that_come_first(owner: LedgerOwner) -> None:
    owner.write(shards=[shard(2), shard(3)])
    owner.add(*(task(number, key=number % 3, shard=1 + number % 2) for number in range(1, 13)))
    owner.add(task(20, State.PENDING, key=-1), task(21, key=-1, shard=3))
    reads = owner.ledger.reads()
    assert reads.ahead([1, 2], 1, 4, 100) == 5
    assert reads.ahead([1], 1, 4, 100) == 2
    assert reads.ahead([1, 2, 3], 9, 0, 100) == 13
    assert reads.ahead([1, 2], 9, 0, 7) == 7
    assert reads.ahead([], 9, 0, 7) == 0


def test_batches_are_found_by_id_and_by_key(owner: LedgerOwner) -> None:
    owner.write(
        batches=[batch(50, key="a"), batch(51, key="b"), batch(52, key="a"), batch(53, key="a", state=2), batch(54)]
    )
    reads = owner.ledger.reads()
    assert reads.batch(51) == batch(51, key="b")
    assert reads.batch(99) is None
    assert reads.batch_by_key("a") == batch(52, key="a")
    assert reads.batch_by_key("c") is None
    assert [row.id for row in reads.batch_list(3)] == [54, 53, 52]


def test_outcomes_come_with_their_results(owner: LedgerOwner) -> None:
    tasks = owner.add(*(task(number) for number in range(1, 6)))
    results = [Payload(1, 0, b'"\xc3\xa9"'), Payload(3, 2, b"\0\xff\0"), Payload(4, 2, b"")]
    owner.end(*(outcome(row, codec=2) for row in tasks[:4]), results=results)
    reads = owner.ledger.reads()
    assert [(row.id, row.size, data) for row, data in reads.outcomes(1, 5, 10)] == [
        (1, 4, b'"\xc3\xa9"'),
        (2, 0, b""),
        (3, 3, b"\0\xff\0"),
        (4, 0, b""),
    ]
    assert [row.id for row, _ in reads.outcomes(2, 3, 10)] == [2, 3]
    assert [row.id for row, _ in reads.outcomes(1, 5, 1)] == [1]
    assert reads.outcomes(5, 9, 10) == []


def test_finished_ids_come_with_their_final_state(owner: LedgerOwner) -> None:
    _mixed(owner)
    reads = owner.ledger.reads()
    assert reads.ended_ids(1, 9, 10) == [(6, 6), (7, 7), (8, 8), (9, 9)]
    assert reads.ended_ids(8, 99, 2) == [(8, 8), (9, 9)]


def test_totals_count_every_state(owner: LedgerOwner) -> None:
    assert (owner.ledger.reads().totals().live, owner.ledger.reads().totals().ended) == ({}, {})
    _mixed(owner)
    owner.add(task(20), task(21, State.RUNNING))
    totals = owner.ledger.reads().totals()
    assert totals.live == {1: 1, 2: 2, 3: 2, 4: 1, 5: 1}
    assert totals.ended == {6: 1, 7: 1, 8: 1, 9: 1, 10: 1}
    assert totals.size_bytes >= 0


def test_a_tenants_totals_count_only_its_tasks_also_after_pruning(owner: LedgerOwner) -> None:
    _mixed(owner)
    owner.write(shards=[shard(2, tenant="other")])
    rows = owner.add(*(task(number, shard=2) for number in range(20, 24)))
    owner.end(outcome(rows[0], ended_us=1), outcome(rows[1]), outcome(rows[2], State.FAILED))
    totals = owner.ledger.reads().tenant_totals
    assert totals(shard().tenant, False).ended == {6: 1, 7: 1, 8: 1, 9: 1, 10: 1}
    assert totals("nobody", False).ended == {}
    quick = totals("other", False, False)
    assert (quick.live, quick.ended, quick.size_bytes) == ({2: 1}, {6: 2, 7: 1}, 0)
    assert totals("other", False).size_bytes > 0
    assert owner.ledger.prune(2, 100) == 1
    assert totals("other", False).ended == {6: 1, 7: 1}


def test_a_tenants_size_includes_its_own_logs(owner: LedgerOwner) -> None:
    owner.write(records=storing(1, 1, AttemptLog("a", b"x" * 10)) + storing(2, 1, AttemptLog("a-b", b"x" * 7)))
    totals = owner.ledger.reads().tenant_totals
    assert [totals(tenant, False).size_bytes for tenant in ("a", "a-b", "b")] == [10, 7, 0]


def test_a_tenants_size_includes_the_steps_and_unread_events_of_its_tasks(owner: LedgerOwner) -> None:
    _mixed(owner)
    totals, tenant = owner.ledger.reads().tenant_totals, shard().tenant
    before = totals(tenant, False).size_bytes
    live, ended, unknown = 1, 6, 999
    for number in (live, ended, unknown):
        owner.write(
            records=[
                RecordChange(FUNCTIONS, prefix_of(number), b""),
                RecordChange(STEPS, step_key(number, 0, "pay"), b"x" * 100),
                RecordChange(SIGNALS, f"{prefix_of(number)}approval", b"x" * 10),
            ]
        )
    assert (totals(tenant, False).size_bytes - before, totals("other", False).size_bytes) == (220, 0)


def test_totals_name_what_is_paused_as_a_whole(owner: LedgerOwner) -> None:
    assert owner.ledger.reads().totals().paused == []
    owner.write(facts=[("pause", "lane:gpu", "dear"), ("pause", "all:*", "paused"), ("state", "a", 1)])
    assert owner.ledger.reads().totals().paused == ["all:*", "lane:gpu"]
    owner.write(facts=[("pause", "all:*", None)])
    assert owner.ledger.reads().totals().paused == ["lane:gpu"]
    assert owner.ledger.reads().asked(PausedKeys()).facts == owner.ask(PausedKeys()).facts == ["lane:gpu"]


def test_reads_see_every_commit(owner: LedgerOwner) -> None:
    reads = owner.ledger.reads()
    assert reads.totals().live == {}
    (one,) = owner.add(task(1))
    assert reads.totals().live == {2: 1}
    owner.end(outcome(one))
    assert reads.totals().live == {}
    owner.reopen()
    assert reads.ended_ids(1, 1, 1) == [(1, 6)]


def test_reads_end_with_their_ledger(another: Another) -> None:
    ledger = another()
    ledger.open(1, "first")
    reads = ledger.reads()
    ledger.close()
    with pytest.raises(NotRunning):
        reads.task_view(1)
