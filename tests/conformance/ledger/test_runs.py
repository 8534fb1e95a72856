"""Runs of workflows: their definitions, their steps, and how long all of it is kept."""

import pytest
from msgspec.structs import replace

from tests.conformance.ledger.ledger_owner import NOW_US, Another, LedgerOwner, batch, ids, outcome, task
from wsaios.kernel.errors import NotRunning, WsaiosError
from wsaios.kernel.ports.ledger import (
    ById,
    DefinitionOf,
    FactOf,
    FactsOf,
    IdempotencyOf,
    IdempotencyRow,
    Payload,
    ResultsOf,
    RunsBefore,
    RunsById,
    StepsOf,
    StepsOfRuns,
)
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import IDEMPOTENCY_WINDOW_S, Failure
from wsaios.kernel.workflows.run import WHOLE, Run, RunState, StepRow, StepState, StoredDefinition

VERSION = "a" * 64
DEFINITION = StoredDefinition(VERSION, "reports", NOW_US, b'{"name":"reports","steps":[]}\x00\xff')
FAILURE = Failure("StepFailed", "no \x00 way", "")


def run(number: int, state: int = RunState.RUNNING, **fields: object) -> Run:
    ended = NOW_US + 5 if state >= RunState.SUCCEEDED else 0
    made = Run(number, int(state), VERSION, "reports", "acme", 3, NOW_US, ended, 0, '{"a":"\\u0000 ü"}')
    made.callback = f"https://example.org/{number}"
    return replace(made, **fields)


def step(
    of: int, number: int, item: int = WHOLE, at: int = 0, state: int = StepState.TASK, **fields: object
) -> StepRow:
    return replace(StepRow(of, number, item, at, int(state), NOW_US), **fields)


def all_steps(of: int) -> StepsOf:
    return StepsOf(of, -1, -1, 99)


@pytest.mark.parametrize("kind", ["task", "run", "batch"])
def test_an_idempotency_key_lasts_until_a_week_after_its_work_has_ended(owner: LedgerOwner, kind: str) -> None:
    week_us = int(IDEMPOTENCY_WINDOW_S * 1e6)
    key = IdempotencyRow("t", "refund", 7, "" if kind == "batch" else "digest", NOW_US + week_us)

    def is_valid_at(now_us):
        owner.now_us = now_us
        owner.write(releases=[1])
        owner.ledger.prune(NOW_US, 10)
        is_stored = bool(owner.ask(IdempotencyOf((("t", "refund"),), 0)).keys)
        assert bool(owner.ask(IdempotencyOf((("t", "refund"),), now_us)).keys) == is_stored
        return is_stored

    if kind == "task":
        (waiting,) = owner.add(task(7), keys=[key])
    elif kind == "run":
        owner.write(definitions=[DEFINITION], runs=[run(7)], keys=[key])
    else:
        owner.write(batches=[batch(7, rows=1)], keys=[key])
    ended_us = NOW_US + 3 * week_us
    assert is_valid_at(ended_us)
    if kind == "task":
        owner.end(outcome(waiting, ended_us=ended_us))
    elif kind == "run":
        owner.write(runs=[run(7, RunState.SUCCEEDED, ended_us=ended_us)])
    else:
        owner.write(batches=[batch(7, rows=1, ended={int(State.SUCCEEDED): 1})])
    assert is_valid_at(ended_us + week_us - 1000)
    assert not is_valid_at(ended_us + week_us + 1000)


def test_a_run_comes_back_as_it_was_written(owner: LedgerOwner) -> None:
    first = run(5)
    owner.write(definitions=[DEFINITION], runs=[first])
    assert owner.ask(RunsById((5, 6))).runs == [first]
    assert owner.ask(DefinitionOf(VERSION)).definitions == [DEFINITION]
    assert owner.ask(DefinitionOf("b" * 64)).definitions == []
    ended = run(5, RunState.FAILED, tries=2, output='[1,"\\u0000"]', failure=FAILURE)
    # The content of a version never changes.
    owner.write(definitions=[replace(DEFINITION, name="other")], runs=[first, ended])
    assert owner.ask(RunsById((5,))).runs == [ended]
    assert owner.ask(DefinitionOf(VERSION)).definitions == [DEFINITION]


def test_runs_are_listed_latest_first_and_by_state(owner: LedgerOwner) -> None:
    rows = [run(1), run(2, RunState.SUCCEEDED), run(3, RunState.PAUSED), run(4, RunState.CANCELLED)]
    owner.write(runs=rows)
    assert [row.id for row in owner.ask(RunsBefore(1 << 62, (), 3)).runs] == [4, 3, 2]
    assert [row.id for row in owner.ask(RunsBefore(4, (), 9)).runs] == [3, 2, 1]
    assert [row.id for row in owner.ask(RunsBefore(1 << 62, (RunState.RUNNING, RunState.CANCELLED), 9)).runs] == [4, 1]
    reads = owner.ledger.reads()
    assert [row.id for row in reads.asked(RunsBefore(3, (), 9)).runs] == [2, 1]
    assert reads.totals().runs == {RunState.RUNNING: 1, RunState.PAUSED: 1}


def test_a_step_shows_the_outcome_of_its_task_without_storing_it(owner: LedgerOwner) -> None:
    one, two, three = owner.add(task(11), task(12), task(13))
    rows = [
        step(5, 0, at=11),
        step(5, 1, state=StepState.LIST, data='{"items":[1,2]}'),
        step(5, 1, 0, at=12),
        step(5, 1, 1, at=13),
        step(5, 2, state=StepState.SKIPPED),
        step(5, 3, state=StepState.FAILED, failure=FAILURE),
    ]
    owner.write(runs=[run(5)], steps=rows)
    assert owner.ask(all_steps(5)).steps == rows
    owner.end(outcome(one), outcome(two, State.FAILED), results=[Payload(11, 0, b'"done"')])
    told = owner.ask(all_steps(5)).steps
    assert [(row.ended, row.size) for row in told] == [(6, 6), (0, 0), (7, 0), (0, 0), (0, 0), (0, 0)]
    assert owner.ask(StepsOf(5, 1, 0, 2)).steps == [rows[3], rows[4]]
    assert owner.ask(ResultsOf((11, 12, 13, 14))).results == [Payload(11, 0, b'"done"')]
    assert owner.ask(all_steps(6)).steps == []
    assert three.id == rows[3].task


def test_the_steps_of_several_runs_leave_out_runs_with_too_many_rows(owner: LedgerOwner) -> None:
    ended, _ = owner.add(task(11), task(12))
    large = [step(6, number, state=StepState.SKIPPED) for number in range(3)]
    small = [step(7, 0, state=StepState.FAILED, failure=FAILURE), step(5, 1, at=12), step(5, 0, at=11)]
    owner.write(runs=[run(5), run(6), run(7)], steps=large + small)
    owner.end(outcome(ended), results=[Payload(11, 0, b'"done"')])
    expected = owner.ask(all_steps(5)).steps + owner.ask(all_steps(7)).steps
    assert owner.ask(StepsOfRuns((8, 7, 6, 5), max_rows=2)).steps == expected
    assert owner.ask(StepsOfRuns((6,), max_rows=3)).steps == large


def test_a_row_of_a_step_is_replaced_and_removed_by_its_key(owner: LedgerOwner) -> None:
    owner.add(task(11), task(12))
    owner.write(runs=[run(5)], steps=[step(5, 0, at=11), step(5, 1, state=StepState.WAITING), step(5, 2, at=12)])
    told = step(5, 1, state=StepState.SUCCEEDED, data="null")
    again = step(5, 0, state=StepState.SKIPPED)
    owner.write(steps_gone=[(5, 0, WHOLE), (5, 2, WHOLE)], steps=[step(5, 1, state=StepState.WAITING), told, again])
    assert owner.ask(all_steps(5)).steps == [again, told]


def test_a_rule_that_is_broken_leaves_nothing(owner: LedgerOwner) -> None:
    with pytest.raises(WsaiosError):
        owner.write(definitions=[DEFINITION], runs=[run(5, RunState.SUCCEEDED, ended_us=0)])
    owner.reopen()
    with pytest.raises(WsaiosError):
        owner.write(definitions=[DEFINITION], runs=[run(5)], steps=[step(5, 0, at=0)])
    opening = owner.reopen()
    assert opening.runs == []
    assert owner.ask(DefinitionOf(VERSION)).definitions == []


def test_a_new_owner_gets_the_unfinished_runs(lasting: Another) -> None:
    first = LedgerOwner(lasting())
    rows = [run(1), run(2, RunState.SUCCEEDED), run(3, RunState.PAUSED), run(4, RunState.CANCELLING)]
    first.write(definitions=[DEFINITION], runs=rows)
    first.ledger.close()
    opening = lasting().open(NOW_US + 9, "the next")
    assert opening.runs == [rows[0], rows[2], rows[3]]


def test_what_a_step_names_is_kept_as_long_as_its_run(owner: LedgerOwner) -> None:
    named, alone = owner.add(task(11), task(12))
    owner.write(definitions=[DEFINITION], runs=[run(5)], steps=[step(5, 0, at=11)])
    owner.end(outcome(named), outcome(alone))
    late = NOW_US + 1_000_000
    owner.ledger.prune(late, 100)
    assert [row.id for row in owner.ask(ById((11, 12))).outcomes] == [11]
    owner.write(runs=[run(5, RunState.SUCCEEDED, ended_us=late)])
    assert owner.ledger.prune(late, 100) == 0
    while owner.ledger.prune(late + 1, 100):
        pass
    assert owner.ask(RunsById((5,))).runs == []
    assert owner.ask(all_steps(5)).steps == []
    assert ids(owner.ask(ById((11,))).tasks) == []
    assert owner.ask(ById((11,))).outcomes == []
    assert owner.ask(DefinitionOf(VERSION)).definitions == []


def test_a_definition_stays_while_a_run_needs_it_or_its_workflow_is_published(owner: LedgerOwner) -> None:
    other = replace(DEFINITION, version="b" * 64, name="published")
    rows = [run(5, RunState.FAILED), run(6), run(7, RunState.SUCCEEDED, version=other.version, name="published")]
    owner.write(definitions=[DEFINITION, other], runs=rows, facts=[("workflow", "published", {"versions": []})])
    while owner.ledger.prune(NOW_US + 1_000_000, 100):
        pass
    assert [row.id for row in owner.ask(RunsBefore(99, (), 9)).runs] == [6]
    assert owner.ask(DefinitionOf(VERSION)).definitions == [DEFINITION]
    assert owner.ask(DefinitionOf(other.version)).definitions == [other]


def test_a_large_run_goes_in_pieces_and_is_gone_for_everyone_from_the_first(owner: LedgerOwner) -> None:
    owner.write(runs=[run(5, RunState.FAILED)], steps=[step(5, n, state=StepState.SKIPPED) for n in range(10)])
    owner.ledger.prune(NOW_US + 1_000_000, 4)
    assert owner.ask(RunsById((5,))).runs == []
    while owner.ledger.prune(NOW_US + 1_000_000, 4):
        pass
    assert owner.ask(all_steps(5)).steps == []


def test_contradictions_are_counted(another: Another) -> None:
    ledger = another()
    if not hasattr(ledger, "check"):
        pytest.skip("this ledger has no check of its own")
    owner = LedgerOwner(ledger)
    owner.write(definitions=[DEFINITION], runs=[run(1)], steps=[step(1, 0, at=77), step(9, 0, state=StepState.SKIPPED)])
    owner.write(runs=[run(1, RunState.FAILED, version="c" * 64)])
    found = ledger.check()
    assert "2 steps belong to a run or a task that does not exist" in found
    assert any("runs have no definition" in line for line in found)


def test_readers_can_answer_queries(owner: LedgerOwner) -> None:
    owner.write(definitions=[DEFINITION], runs=[run(5)], steps=[step(5, 0, state=StepState.SKIPPED)])
    reads = owner.ledger.reads()
    assert reads.asked(RunsById((5,))).runs == [run(5)]
    assert reads.asked(all_steps(5)).steps == [step(5, 0, state=StepState.SKIPPED)]
    reads.close()  # type: ignore[attr-defined]  # every reader has it
    with pytest.raises(NotRunning):
        reads.asked(RunsById((5,)))


def test_a_fact_is_read_with_its_current_value(owner: LedgerOwner) -> None:
    owner.write(facts=[("workflow", "é\x00", {"a": [1, "\x00"]}), ("workflow", "gone", 1), ("state", "gone", 2)])
    owner.write(facts=[("workflow", "gone", None)])
    assert owner.ask(FactOf("workflow", "é\x00")).facts == [{"a": [1, "\x00"]}]
    assert owner.ask(FactOf("workflow", "gone")).facts == []
    assert owner.ask(FactOf("state", "gone")).facts == [2]
    assert owner.ask(FactsOf("workflow")).facts == [{"a": [1, "\x00"]}]


@pytest.mark.parametrize("kind", ["task", "run"])
def test_an_idempotency_key_lasts_its_week_although_its_work_is_pruned_sooner(owner: LedgerOwner, kind: str) -> None:
    week_us = int(IDEMPOTENCY_WINDOW_S * 1e6)
    keys = [IdempotencyRow("t", "refund", 7, "digest", NOW_US + week_us)]
    ended_us = owner.now_us = NOW_US + 3 * week_us
    if kind == "task":
        (waiting,) = owner.add(task(7), keys=keys)
        owner.end(outcome(waiting, ended_us=ended_us))
    else:
        owner.write(definitions=[DEFINITION], runs=[run(7, RunState.SUCCEEDED, ended_us=ended_us)], keys=keys)
    while owner.ledger.prune(ended_us + 1, 10):
        pass
    assert not owner.ask(ById((7,))).outcomes
    assert not owner.ask(RunsById((7,))).runs
    assert owner.ask(IdempotencyOf((("t", "refund"),), ended_us + week_us - 1000)).keys
    assert not owner.ask(IdempotencyOf((("t", "refund"),), ended_us + week_us + 1000)).keys
