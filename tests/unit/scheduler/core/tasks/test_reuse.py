"""Which rows pay for a call and which reuse an answer, with the real core and index on a simulated ledger."""

import msgspec
import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.batches.batch_definition import BatchDefinition, put_definition, stop_of
from wsaios.kernel.batches.reuse import Endpoint, Serving
from wsaios.kernel.costs.accounts import Lineage, put_lineage
from wsaios.kernel.costs.usage import Spend
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import (
    Act,
    HandlerRegistered,
    LookedUp,
    OpenBatch,
    Reported,
    Scope,
    SealBatch,
    StageRows,
)
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Batch, BatchState, HandlerSpec, LaneSpec, NewTask
from wsaios.scheduler.service.reuse.index import find_rows

MODEL = "model/chat"


class Batches(Rig):
    """Batches whose rows all ask the same question."""

    def __init__(self):
        super().__init__([LaneSpec("default", 10), HandlerSpec(MODEL, "default", fingerprints=("old",))])

    def use_model(self, *fingerprints, **options):
        self.step(HandlerRegistered(HandlerSpec(MODEL, "default", fingerprints=fingerprints, **options)))

    def add(self, rows=1, *, tenant="default", reuse=True, max_tokens=100, meta=()):
        meta = dict(meta)
        put_definition(meta, BatchDefinition(reuse=reuse))
        batch = self.ask(lambda token: OpenBatch(token, Batch(0, BatchState.STAGING, MODEL, tenant, 0, meta=meta)))
        row = msgspec.json.encode({"prompt": "why?", "params": {"max_tokens": max_tokens}})
        template = NewTask(MODEL, b"", tenant=tenant)
        self.step(StageRows("rows", batch, template, [row] * rows), SealBatch("seal", batch))
        return batch

    def read_index(self):
        look_up = self.answer_look_ups.pop(0)
        return LookedUp("found", look_up, [row for row, _ in find_rows(self.ledger.reads(), look_up)])

    def look_up(self):
        while self.answer_look_ups:
            self.step(self.read_index())

    def answer(self, origin=None, *, finish_reason="stop", result=b"1", thinking=""):
        """Finish the look-ups, answer the calls with 50 tokens each, and return how many there were."""
        self.look_up()
        spend = Spend(1, 10, 50, 60, truncated=int(finish_reason == "length"), finish_reason=finish_reason)
        reports = [
            Ended(attempt.task, attempt.fence, Verdict.SUCCEEDED, result, spend=spend, origin=origin, thinking=thinking)
            for work in self.works
            for attempt in work.attempts
        ]
        self.works.clear()
        self.step(Reported(None, reports))
        return len(reports)

    def paid_calls(self, rows=1, **options):
        """Run a batch to its end, and return how many calls it made."""
        self.add(rows, **options)
        calls = self.answer()
        assert not self.ledger.tables.live
        return calls

    def last_row(self):
        ((outcome, result, _),), _ = self.ledger.reads().ends([max(self.ledger.tables.outcomes)])
        return outcome.body, result


@pytest.fixture
def rig():
    return Batches()


def test_identical_rows_each_need_an_answer_of_their_own(rig):
    assert [rig.paid_calls(rows) for rows in (2, 2, 3)] == [2, 0, 1]


def test_a_tenant_reuses_only_its_own_answers(rig):
    assert [rig.paid_calls(tenant=tenant) for tenant in "abab"] == [1, 1, 0, 0]


def test_a_batch_without_reuse_pays_again_and_later_batches_get_its_answer(rig):
    rig.paid_calls()
    rig.add(reuse=False)
    assert rig.answer(result=b'"newer"') == 1
    assert rig.paid_calls() == 0
    _, result = rig.last_row()
    assert result == b'"newer"'


def test_a_reused_answer_is_free_and_keeps_its_thinking_and_its_truncation(rig):
    rig.add()
    rig.answer(finish_reason="length", thinking="because")
    assert rig.paid_calls() == 0
    body, _ = rig.last_row()
    assert body.thinking == "because"
    assert body.spend == Spend(truncated=1, finish_reason="length")


@pytest.mark.parametrize(
    "finish_reason, max_tokens, calls",
    [("stop", 200, 0), ("stop", 50, 0), ("stop", 49, 1), ("length", 200, 1), ("length", 50, 1)],
)
def test_another_token_limit_reuses_only_a_complete_answer_that_fits(rig, finish_reason, max_tokens, calls):
    rig.add(max_tokens=100)
    rig.answer(finish_reason=finish_reason)
    assert rig.paid_calls(max_tokens=max_tokens) == calls


def test_an_older_answer_is_reused_if_the_newest_does_not_fit(rig):
    rig.paid_calls(max_tokens=100)
    rig.add(max_tokens=10)
    assert rig.answer(finish_reason="length") == 1
    assert rig.paid_calls(max_tokens=100) == 0


def test_a_copy_is_as_reusable_as_its_original_once_that_is_pruned(rig):
    rig.add(max_tokens=100)
    rig.answer(finish_reason=None)
    (original,) = rig.ledger.tables.outcomes
    assert rig.paid_calls(max_tokens=50) == 0
    del rig.ledger.tables.outcomes[original]
    assert rig.paid_calls(max_tokens=100) == 0


@pytest.mark.parametrize("model", ["old", "new"])
def test_an_answer_that_arrives_after_a_change_of_model_is_reused_for_neither(rig, model):
    rig.add()
    rig.look_up()
    rig.use_model("new")
    assert rig.answer() == 1
    rig.use_model(model)
    assert rig.paid_calls() == 1


@pytest.mark.parametrize("fallback, calls", [("", 0), ("spare", 1)])
def test_a_call_that_overlaps_a_fallback_is_reused_only_if_the_model_itself_answered(rig, fallback, calls):
    rig.add()
    rig.look_up()
    rig.use_model("spare", fallback="model/spare")
    assert rig.answer(Origin(fallback=fallback)) == 1
    rig.use_model("old")
    assert rig.paid_calls() == calls


def test_a_look_up_is_repeated_if_the_model_changes_meanwhile(rig):
    rig.paid_calls()
    rig.add()
    old_answers = rig.read_index()
    rig.use_model("new")
    rig.step(old_answers)
    assert rig.answer() == 1


@pytest.mark.parametrize("verb", ["resume", "replay"])
def test_a_resume_or_replay_finds_an_answer_that_arrived_since_the_last_look_up(rig, verb):
    rig.add()
    rig.look_up()
    batch = rig.add()
    no_answers = rig.read_index()
    assert rig.answer() == 1
    rig.step(Act("act", verb, Scope("batch", batch)), no_answers)
    assert rig.answer() == 0
    assert len(rig.ledger.tables.outcomes) == 2


def test_a_batch_stops_instead_of_paying_if_its_look_up_fails(rig):
    batch = rig.add()
    rig.step(LookedUp("failed", rig.answer_look_ups.pop(), [], "the index is damaged"))
    assert rig.answer() == 0
    assert stop_of(rig.ledger.reads().batch(batch).meta).reason == "reuse"


def test_an_answer_is_reused_although_the_core_was_rebuilt_during_its_call(rig):
    rig.add()
    rig.look_up()
    rig.rebuild()
    assert rig.answer() == 1
    assert rig.paid_calls() == 0


@pytest.mark.parametrize("cache, calls", [(True, 0), (False, 2)])
def test_copies_from_a_cache_are_reused_only_while_the_model_has_one(rig, cache, calls):
    rig.add(3)
    rig.answer(Origin(shared=True))
    rig.use_model("old", *Serving(cache=cache).fingerprints())
    assert rig.paid_calls(3) == calls


@pytest.mark.parametrize(
    "origin, calls",
    [(Origin("main"), 0), (Origin("spare", failover=True), 0), (Origin("spare"), 1), (Origin("removed"), 1)],
)
def test_an_answer_is_reused_only_if_its_endpoint_could_still_give_it(rig, origin, calls):
    rig.add()
    rig.answer(origin)
    endpoints = Endpoint("main", "chat", weighted=True), Endpoint("spare", "chat", weighted=False)
    rig.use_model("old", *Serving(endpoints).fingerprints())
    assert rig.paid_calls() == calls


@pytest.mark.parametrize("run, step, calls", [(1, "flow/draft", 0), (2, "flow/draft", 1), (1, "flow/review", 1)])
def test_a_step_reuses_neither_another_runs_answers_nor_another_steps(rig, run, step, calls):
    meta = {"name": step}
    put_lineage(meta, Lineage(above=(encode(run, "run"),)))
    rig.paid_calls(meta=meta)
    sources = {"runs": [encode(1, "run")], "other_steps": ["flow/review"]}
    assert rig.paid_calls(meta={"reuses_from": sources}) == calls


def test_a_row_that_did_not_succeed_passes_on_no_result(rig):
    rig.paid_calls()
    (outcome,) = rig.ledger.tables.outcomes.values()
    outcome.state = State.FAILED
    assert rig.paid_calls() == 1
