"""Caps on the tokens and cost of batches and tenants, in simulated time."""

import json
from random import Random

import pytest

from tests.unit.scheduler.core.dispatch.model_job import MODEL, Job
from wsaios.config.sections.prices import Price
from wsaios.kernel.costs.usage import DAY_US, NOTHING, Cap, Charge, Spend
from wsaios.kernel.ports.engine import Ended, SlotReleased, Verdict
from wsaios.kernel.ports.events import Act, DefineBatch, HandlerRegistered, Reported, Scope, SetQuotas
from wsaios.kernel.tasks.task import HandlerSpec, NewTask, Stage
from wsaios.scheduler.core.dispatch.spending.cap_account import FIRST_CALLS
from wsaios.scheduler.core.dispatch.spending.caps import SILENT_ROWS


class Paying(Job):
    """A job whose calls end in a random order. `bill` is what they have used, and `peak` the most rows at once."""

    def __init__(self, rows, *, handler=MODEL, **options):
        self.bill, self.peak, self.random = NOTHING, 0, Random(1)
        super().__init__(rows, handler=handler, slots=200, timeout_s=None, **options)

    def pay(self, tokens=lambda: 100, steps=10_000):
        """End calls until none runs. A call of 0 tokens reports no usage, and each token costs 0.001."""
        while self.works and (steps := steps - 1):
            self.peak = max(self.peak, sum(len(work.attempts) for work in self.works))
            self.random.shuffle(self.works)
            ending, self.works = self.works[::3], [work for at, work in enumerate(self.works) if at % 3]
            reports = []
            for attempt in (attempt for work in ending for attempt in work.attempts):
                used = tokens()
                spend = Spend(1, used, 0, used, used * 1_000_000) if used else None
                self.bill += spend or NOTHING
                reports.append(Ended(attempt.task, attempt.fence, Verdict.SUCCEEDED, b"1", spend=spend))
            self.now_us += 1000
            self.step(Reported(None, reports))


@pytest.mark.parametrize("size", [1, 8])
@pytest.mark.parametrize("tokens", [50, 1050, 60_000])
@pytest.mark.parametrize("unit", ["token_budget", "max_cost"])
def test_a_batch_passes_its_cap_by_at_most_two_calls_or_five_per_cent(unit, tokens, size):
    job = Paying(1000, size=size, **{unit: tokens if unit == "token_budget" else tokens / 1000})
    job.pay(lambda: job.random.randint(80, 120))
    assert tokens <= job.bill.tokens <= tokens + max(240, tokens / 20)
    assert (job.stop.reason, job.ended) == ("cap", {"succeeded": job.bill.calls})
    assert unit in job.stop.message


def test_a_cap_counts_what_was_spent_before_a_restart_and_can_be_raised():
    job = Paying(100, token_budget=5000)
    job.pay(steps=5)
    job.restart()
    job.pay()
    assert job.bill.tokens == 5000
    job.act("resume")
    assert (job.stop.reason, job.works) == ("cap", [])
    job.ask(lambda token: DefineBatch(token, job.batch, {"token_budget": 10_000}))
    job.act("resume")
    job.pay()
    assert (job.stop, job.ended) == (None, {"succeeded": 100})


@pytest.mark.parametrize("handler, tokens", [(MODEL, 100), ("ask", 0)])
def test_few_calls_start_until_a_rows_usage_is_known(handler, tokens):
    job = Paying(1500, handler=handler, token_budget=10**9)
    assert len(job.works) == FIRST_CALLS
    first = iter([100])
    job.pay(lambda: next(first, tokens))
    assert (job.peak, job.ended) == (200, {"succeeded": 1500})


def report_all(job, spend):
    while job.works:
        attempts, job.works = [attempt for work in job.works for attempt in work.attempts], []
        job.step(Reported(None, [Ended(one.task, one.fence, Verdict.SUCCEEDED, b"1", spend=spend) for one in attempts]))


@pytest.mark.parametrize(
    "cap, spend, missing",
    [
        ("token_budget", None, "tokens"),
        ("max_cost", None, "cost"),
        ("max_cost", Spend(1, tokens=5, unpriced=1), "cost"),
        ("token_budget", Spend(1, nanocost=5), "tokens"),
    ],
)
def test_a_batch_stops_if_its_handler_never_reports_what_its_cap_is_about(cap, spend, missing):
    job = Paying(500, handler="ask", **{cap: 10**6})
    report_all(job, spend)
    assert job.stop.reason == "uncounted"
    assert f"ask has reported no {missing}" in job.stop.message
    assert SILENT_ROWS <= job.ended["succeeded"] <= 3 * SILENT_ROWS


@pytest.mark.parametrize("cap", ["token_budget", "max_cost"])
def test_a_handler_that_reports_zero_is_not_stopped(cap):
    job = Paying(50, handler="ask", **{cap: 1})
    report_all(job, Spend(1))
    assert (job.stop, job.ended) == (None, {"succeeded": 50})


def test_a_quota_holds_a_tenants_batches_and_tasks_until_the_next_period():
    job = Paying(0)
    job.step(SetQuotas({"*": Cap(1000, None, "day"), "free": None}), HandlerRegistered(HandlerSpec("plain", "default")))
    job.add(8, NewTask(MODEL, b""))
    job.submit(*(NewTask(MODEL, b"{}") for _ in range(8)))
    job.pay()
    assert job.ended == {"succeeded": 10}
    job.submit(NewTask(MODEL, b"{}", tenant="free"), NewTask(MODEL, b"{}", tenant="other"), NewTask("plain", b"{}"))
    job.pay(lambda: 0)
    assert job.ended == {"succeeded": 13}
    job.now_us = job.core.wake_us()
    assert job.now_us % DAY_US == 0
    job.step()
    job.pay()
    assert job.ended == {"succeeded": 19}


def test_a_higher_quota_lets_waiting_work_start_and_counts_what_was_used():
    job = Paying(0)
    job.step(SetQuotas({"default": Cap(None, 500_000_000, "month")}))
    job.add(20, NewTask(MODEL, b""))
    job.pay()
    assert job.bill.calls == 5
    job.step(SetQuotas({"default": Cap(None, 800_000_000, "month")}))
    job.pay()
    assert job.bill.calls == 8
    job.step(SetQuotas({}))
    job.pay()
    assert job.bill.calls == 20


def test_a_call_that_waits_for_a_subtask_reserves_none_of_the_quota():
    job = Paying(0)
    job.step(SetQuotas({"default": Cap(200, None, "month")}), HandlerRegistered(HandlerSpec("agent", "default")))
    job.submit(NewTask("agent", b"{}"))
    job.pay()
    job.submit(NewTask("agent", b"{}"))
    (parent,) = job.works.pop().attempts
    job.submit(NewTask(MODEL, b"{}"))
    assert not job.works
    job.step(Reported(None, [SlotReleased(parent.task, parent.fence)]))
    assert [work.handler for work in job.works] == [MODEL]


def online(job, calls, **body):
    payload = json.dumps({"url": "/v1/chat/completions", "body": body}).encode()
    job.submit(*(NewTask(MODEL, payload, transient=True) for _ in range(calls)))


@pytest.mark.parametrize("quota, tokens, paid", [(30, 15, 2), (5000, 100, 50), (10**6, 100, 60)])
def test_online_calls_that_arrive_together_reserve_the_quota(quota, tokens, paid):
    job = Paying(0)
    job.step(SetQuotas({"*": Cap(quota)}))
    online(job, 60)
    job.pay(lambda: tokens)
    assert (job.bill.tokens, job.ended["succeeded"], job.ended["failed"]) == (paid * tokens, paid, 60 - paid)
    assert paid < 60 or job.peak == 60, "far from the quota, no call waits"


@pytest.mark.parametrize("body", [{"max_tokens": 1000}, {"max_output_tokens": 250, "n": 4}, {"input": "x" * 4000}])
def test_an_online_call_that_is_larger_than_the_average_reserves_its_own_size(body):
    job = Paying(0)
    job.step(SetQuotas({"*": Cap(3000)}))
    online(job, 1)
    job.pay(lambda: 10)
    online(job, 20, **body)
    job.pay(lambda: 1000)
    assert job.bill.tokens == 3010


def test_a_monthly_quota_counts_the_earlier_days_when_it_is_loaded_again():
    job = Paying(0)
    job.step(SetQuotas({"default": Cap(None, 500_000_000, "month")}))
    job.add(20, NewTask(MODEL, b""))
    job.pay()
    job.now_us += DAY_US
    job.step(SetQuotas({"default": Cap(None, 800_000_000, "month")}))
    job.pay()
    assert job.bill.calls == 8


@pytest.mark.parametrize(
    "cap, spend, stops",
    [
        ("max_cost", Spend(1, tokens=5, unpriced=1), True),
        ("token_budget", Spend(1, tokens=5, unpriced=1), False),
        ("token_budget", Spend(1), True),
        pytest.param("token_budget", Spend(finish_reason="stop"), False, id="cached answers"),
    ],
)
def test_a_batch_stops_at_once_if_its_cap_cannot_count_its_models_calls(cap, spend, stops):
    job = Paying(20, **{cap: 1000})
    report_all(job, spend)
    assert job.ended == {"succeeded": FIRST_CALLS if stops else 20}
    assert (job.stop and job.stop.reason) == ("uncounted" if stops else None)


def submit_calls(job, count, tenant="default", handler=MODEL):
    job.submit(*(NewTask(handler, b"{}", tenant=tenant) for _ in range(count)))


@pytest.mark.parametrize("tenant, calls", [("exempt", 10), ("larger", 5), ("unlisted", 3)])
def test_a_tenants_own_quota_replaces_the_default_one(tenant, calls):
    job = Paying(0)
    job.step(SetQuotas({"*": Cap(300), "larger": Cap(500), "exempt": None}))
    submit_calls(job, 10, tenant)
    job.pay()
    assert job.bill.calls == calls


@pytest.mark.parametrize("tenants", [("daily", "monthly"), ("monthly", "daily")])
def test_midnight_renews_a_daily_quota_but_not_a_monthly_one(tenants):
    job = Paying(0)
    job.step(SetQuotas({"daily": Cap(300, None, "day"), "monthly": Cap(500, None, "month")}))
    for tenant in tenants:
        submit_calls(job, 10, tenant)
    job.pay()
    assert job.bill.calls == 8
    job.now_us = (job.now_us // DAY_US + 1) * DAY_US
    job.step()
    job.pay()
    assert job.bill.calls == 11


def test_a_spent_quota_still_holds_a_handler_that_reported_usage_before_a_restart():
    job = Paying(0, handler="ask")
    submit_calls(job, 3, handler="ask")
    job.pay()
    job.restart()
    job.step(SetQuotas({"*": Cap(300)}))
    submit_calls(job, 1, handler="ask")
    assert not job.works


def test_a_quota_does_not_count_a_tenant_whose_name_begins_alike():
    job = Paying(0)
    submit_calls(job, 3, "team2")
    job.pay()
    job.step(SetQuotas({"*": Cap(300)}))
    submit_calls(job, 10, "team")
    job.pay()
    assert job.bill.calls == 6


@pytest.mark.parametrize("quota, budget", [(300, 1000), (1000, 300)])
def test_the_lower_of_a_quota_and_a_batchs_cap_applies(quota, budget):
    job = Paying(0)
    job.step(SetQuotas({"*": Cap(quota)}))
    job.add(20, NewTask(MODEL, b""), token_budget=budget)
    job.pay()
    assert job.bill.tokens == 300


@pytest.mark.parametrize("quota", [Cap(tokens=1000), Cap(nanocost=10**9)])
@pytest.mark.parametrize("limit", ["max_tokens", "max_completion_tokens", "max_output_tokens"])
def test_a_task_waits_while_an_online_call_reserves_the_rest_of_the_quota(quota, limit):
    job = Paying(0)
    priced = HandlerSpec(MODEL, "default", price=Price(1000, 1000).price_list())
    job.step(SetQuotas({"*": quota}), HandlerRegistered(priced))
    online(job, 1)
    job.pay()
    online(job, 1, **{limit: 900})
    submit_calls(job, 1)
    assert len(job.works) == 1
    job.pay()
    assert job.bill.calls == 3


@pytest.mark.parametrize("verdict", [Verdict.SUCCEEDED, Verdict.GIVEN_UP])
@pytest.mark.parametrize("cancelled", [False, True])
def test_a_paid_call_counts_once_however_it_ends_and_however_often_it_is_reported(cancelled, verdict):
    job = Paying(1)
    job.step(SetQuotas({"*": Cap(500)}))
    (attempt,) = job.works.pop().attempts
    if cancelled:
        job.act("cancel")
    for _ in range(2):
        job.step(Reported(None, [Ended(attempt.task, attempt.fence, verdict, b"1", spend=Spend(1, tokens=100))]))
    submit_calls(job, 10)
    job.pay()
    assert job.bill.calls == 4


@pytest.mark.parametrize("verdict, running", [(Verdict.GIVEN_UP, FIRST_CALLS), (Verdict.SUCCEEDED, 2 * FIRST_CALLS)])
def test_estimated_usage_lets_more_rows_start_only_if_its_call_succeeded(verdict, running):
    job = Paying(20, token_budget=1000)
    (attempt,) = job.works.pop().attempts
    spend = Spend(1, tokens=10, estimated=1)
    job.step(Reported(None, [Ended(attempt.task, attempt.fence, verdict, b"1", spend=spend)]))
    assert len(job.works) == running


def test_a_handler_that_has_reported_usage_is_metered_for_other_tenants_after_a_restart():
    job = Paying(0, handler="ask")
    submit_calls(job, 1, "known", "ask")
    job.pay()
    job.restart()
    job.step(SetQuotas({"*": Cap(300)}))
    submit_calls(job, 50, "new", "ask")
    job.pay()
    assert job.bill.calls == 1 + 3


@pytest.mark.parametrize(
    "quota, free, runs",
    [(Cap(nanocost=10**9), False, False), (Cap(nanocost=10**9), True, True), (Cap(tokens=10**6), False, True)],
)
def test_a_quota_on_cost_fails_the_calls_of_a_model_without_a_price(quota, free, runs):
    job = Paying(0)
    job.step(SetQuotas({"*": quota}), HandlerRegistered(HandlerSpec(MODEL, "default", unpriced=True, free=free)))
    submit_calls(job, 3)
    online(job, 1)
    job.add(4, NewTask(MODEL, b""))
    job.pay()
    assert (job.bill.calls, job.ended) == ((8, {"succeeded": 8}) if runs else (0, {"failed": 8}))


def test_a_capped_batch_sends_nothing_more_to_a_model_that_turns_out_to_have_no_price():
    job = Paying(20, max_cost=100)
    job.step(HandlerRegistered(HandlerSpec(MODEL, "default", unpriced=True)))
    job.pay()
    assert (job.stop.reason, job.bill.calls) == ("uncounted", FIRST_CALLS)
    assert "has no price" in job.stop.message


@pytest.mark.parametrize("unpriced, state", [(True, "failed"), (False, "succeeded")])
def test_a_fallback_needs_a_price_under_a_quota(unpriced, state):
    job = Paying(0)
    job.step(
        SetQuotas({"*": Cap(nanocost=10**9)}),
        HandlerRegistered(HandlerSpec(MODEL, "default", fallback="model/small")),
        HandlerRegistered(HandlerSpec("model/small", "default", unpriced=unpriced)),
    )
    submit_calls(job, 1)
    job.pay()
    assert job.ended == {state: 1}


def test_a_used_up_quota_holds_no_handler_without_usage_after_a_restart():
    job = Paying(0, handler="ask")
    job.ledger.tables.facts["other_component", "ask"] = "true", job.now_us
    job.restart()
    job.step(SetQuotas({"*": Cap(0)}))
    submit_calls(job, 20, "acme", "ask")
    assert len(job.works) == 20


def test_free_calls_before_a_handlers_first_usage_do_not_lower_its_average():
    job = Paying(0, handler="ask")
    job.step(SetQuotas({"*": Cap(1000)}))
    submit_calls(job, 100, "acme", "ask")
    job.pay(lambda: 0)
    submit_calls(job, 1, "acme", "ask")
    job.pay()
    submit_calls(job, 100, "acme", "ask")
    job.pay()
    assert job.bill.tokens == 1000


def test_a_free_stage_of_a_capped_batch_runs_more_rows_at_once():
    job = Paying(0, handler="ask")
    job.add(100, NewTask("ask", b"", then=(Stage(MODEL),)), token_budget=1000)
    job.pay(lambda: 0)
    assert job.peak > FIRST_CALLS


def abandon(job):
    """Cancel the running call, and report it as a request that was sent and has got no answer."""
    (attempt,) = job.works.pop(0).attempts
    job.ask(lambda token: Act(token, "cancel", Scope("task", attempt.task)))
    # Another call makes the core look at the reservations before the report arrives.
    online(job, 1, max_tokens=10**6)
    charge = Charge(MODEL, 50, estimated=True, abandoned=True)
    report = Ended(attempt.task, attempt.fence, Verdict.CANCELLED, spend=charge.spend(), charges=(charge,))
    job.step(Reported(None, [report]))


def answer(job, output_tokens):
    (attempt,) = job.works.pop(0).attempts
    spend = Charge(MODEL, 0, output_tokens).spend()
    job.step(Reported(None, [Ended(attempt.task, attempt.fence, Verdict.SUCCEEDED, b"1", spend=spend)]))


@pytest.mark.parametrize(
    "body, average, tokens",
    [({"max_tokens": 300, "n": 2}, 70, 600), ({"max_tokens": 5}, 70, 5), ({}, 70, 70), ({}, 0, 1000)],
)
def test_an_abandoned_online_call_counts_at_what_it_had_reserved(body, average, tokens):
    job = Paying(0)
    job.step(SetQuotas({"*": Cap(10**7)}))
    if average:
        online(job, 1)
        answer(job, average)
    online(job, 1, **body)
    abandon(job)
    spent = job.core.cycle.caps.accounts["default"].spent
    assert (spent.input_tokens, spent.tokens, spent.estimated) == (50, 50 + average + tokens, 1)


def test_an_abandoned_row_counts_at_the_average_of_its_batch():
    job = Paying(3, token_budget=10_000)
    answer(job, 70)
    abandon(job)
    assert job.core.cycle.caps.accounts[job.batch].spent.output_tokens == 140
