"""Direct calls and provider batches under one cap: a tenant's quota, or the cap of the work that started them.

Every row uses 100 tokens, which cost 0.1.
"""

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.config.sections.prices import Price
from wsaios.definitions.batch_definitions import with_definition
from wsaios.kernel.batches.batch_definition import stop_of
from wsaios.kernel.costs.accounts import Lineage, put_lineage
from wsaios.kernel.costs.usage import Cap, Spend
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import (
    Act,
    ActOnJob,
    HandlerRegistered,
    OpenBatch,
    Reported,
    Scope,
    SealBatch,
    SetQuotas,
    StageRows,
)
from wsaios.kernel.ports.job_actions import OpenJob, RowSize, WantRows
from wsaios.kernel.providers.provider_batch import Job
from wsaios.kernel.tasks.task import Batch, BatchState, HandlerSpec, LaneSpec, ModelSpec, NewTask

MODEL = "model/chat"
ROW = Spend(1, 10, 90, 100, 100_000_000)


class SharedCap(Rig):
    def __init__(self):
        model = ModelSpec(embeds=False, batch_api=True)
        priced = HandlerSpec(MODEL, "default", model=model, price=Price(1000, 1000).price_list())
        super().__init__([LaneSpec("default", 100), priced, HandlerSpec("parent", "default", reports_usage=False)])
        self.lineage = None

    def cap(self, kind):
        """Put all later work under a cap with room for ten rows. Return the id of the batch or task that has it."""
        if kind == "tenant":
            self.step(SetQuotas({"*": Cap(1000)}))
            return None
        if kind == "batch":
            parent = self.add_batch("parent", 1, token_budget=1000)
        else:
            (parent,) = self.submit(NewTask("parent", b"{}", max_cost=1.0))
        self.take_attempts()
        names = (encode(parent, kind),)
        self.lineage = Lineage(names, names)
        return parent

    def add_batch(self, handler, rows, **definition):
        template = NewTask(handler, b"", lineage=self.lineage)
        meta = with_definition({}, definition, template, lambda _: None)
        put_lineage(meta, self.lineage)
        batch = self.ask(lambda token: OpenBatch(token, Batch(0, BatchState.STAGING, handler, "default", 0, meta=meta)))
        self.step(StageRows("rows", batch, template, [b"{}"] * rows), SealBatch("seal", batch))
        return batch

    def take_attempts(self):
        attempts = [(attempt.task, attempt.fence) for work in self.works for attempt in work.attempts]
        self.works.clear()
        return attempts

    def send_to_provider(self, rows, **definition):
        """Offer a new batch to the provider, and return how many of its rows the caps admit."""
        batch = self.add_batch(MODEL, rows, provider_batch=True, **definition)
        self.step(ActOnJob("want", WantRows(batch, MODEL, rows)))
        where = {"backend": "openai", "endpoint": None, "account": ""}
        job = Job(token=str(batch), batch=batch, tenant="default", handler=MODEL, **where)
        action = OpenJob(job, [RowSize(attempt, 10, 90) for attempt in self.take_attempts()])
        # The first try may only load the usage.
        self.step(ActOnJob("load", action))
        return len(self.ask(lambda token: ActOnJob(token, action)).admitted)

    def call(self, count, **options):
        return self.submit(*(NewTask(MODEL, b"{}", lineage=self.lineage, **options) for _ in range(count)))

    def pay(self):
        """Answer direct calls until no more start, and return their number."""
        calls = 0
        while attempts := self.take_attempts():
            calls += len(attempts)
            self.step(Reported(None, [Ended(*attempt, Verdict.SUCCEEDED, b"1", spend=ROW) for attempt in attempts]))
        return calls


@pytest.fixture
def rig():
    return SharedCap()


@pytest.mark.parametrize("kind", ["tenant", "batch"])
def test_direct_calls_leave_room_for_the_rows_at_a_provider(rig, kind):
    rig.cap(kind)
    assert rig.send_to_provider(6) == 6
    rig.call(10)
    assert rig.pay() == 4


def test_a_provider_batch_reserves_its_cost_too(rig):
    rig.step(SetQuotas({"*": Cap(nanocost=10**9)}))
    assert rig.send_to_provider(6) == 6
    rig.call(10)
    assert rig.pay() == 7, "the batch API costs half"


@pytest.mark.parametrize("kind", ["tenant", "batch"])
def test_a_provider_batch_leaves_room_for_what_is_spent_running_or_at_the_provider(rig, kind):
    rig.cap(kind)
    rig.call(1)
    assert rig.pay() == 1
    rig.call(2)
    assert len(rig.take_attempts()) == 2
    assert rig.send_to_provider(3) == 3
    assert rig.send_to_provider(10) == 4


def test_a_provider_batch_may_use_all_of_its_own_cap(rig):
    assert rig.send_to_provider(30, token_budget=2000) == 20


def test_a_provider_batch_reserves_nothing_of_another_tenants_quota(rig):
    rig.cap("tenant")
    assert rig.send_to_provider(6) == 6
    rig.call(20, tenant="other")
    assert rig.pay() == 10


def test_an_online_call_fails_if_the_rest_of_the_quota_is_at_a_provider(rig):
    assert rig.send_to_provider(10) == 10
    rig.cap("tenant")
    (call,) = rig.call(1, transient=True)
    assert not rig.works
    assert "reserved for a provider" in rig.ledger.tables.outcomes[call].body.reason


@pytest.mark.parametrize("kind", ["batch", "task"])
def test_a_cap_counts_what_the_work_below_it_spent_before_a_restart(rig, kind):
    rig.cap(kind)
    rig.call(6)
    assert rig.pay() == 6
    rig.restart()
    rig.take_attempts()
    rig.call(10)
    assert rig.pay() == 4


def test_a_batch_whose_subtasks_have_spent_its_cap_starts_no_row_after_a_restart(rig):
    batch = rig.cap("batch")
    rig.call(10)
    assert rig.pay() == 10
    rig.restart()
    assert not rig.works
    assert stop_of(rig.ledger.reads().batch(batch).meta).reason == "cap"


@pytest.mark.parametrize("free", [False, True])
def test_a_model_without_a_price_runs_under_a_tasks_cap_only_if_it_is_free(rig, free):
    rig.step(HandlerRegistered(HandlerSpec(MODEL, "default", unpriced=True, free=free)))
    rig.cap("task")
    (call,) = rig.call(1)
    assert bool(rig.works) == free
    assert free or "has no price" in rig.ledger.tables.outcomes[call].body.reason


@pytest.mark.parametrize("kind", ["batch", "task"])
def test_a_cap_counts_a_call_below_it_that_is_answered_after_it_was_cancelled(rig, kind):
    rig.cap(kind)
    (call,) = rig.call(1)
    rig.step(Act("cancel", "cancel", Scope("task", call)))
    assert rig.pay() == 1
    rig.call(10)
    assert rig.pay() == 9
