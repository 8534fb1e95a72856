"""Usage in a batch run: its summary and files, its caps, and its rate limits."""

import csv
import json
from dataclasses import replace
from pathlib import Path

import pytest

from tests.acceptance.model_service import Reply, chat, error
from tests.integration.inference.models.batch_plans import plan
from tests.unit.batches.bench import Listener
from wsaios import Limit, Rate, Scheduler, Usage
from wsaios.batches.costs.estimate import estimate
from wsaios.batches.run.file_run import BatchRun
from wsaios.cli.batch.run import summary_lines
from wsaios.kernel.errors import InvalidInput

LEDGER = "sqlite:///work.db"
PRICE = "1000,4000"
"""An answer of the service has 7 input and 2 output tokens, so it costs 0.015."""


@pytest.fixture(autouse=True)
def rows(environment, service, monkeypatch):
    monkeypatch.setenv("OPENAI_BASE_URL", service.url)
    Path("in.csv").write_text("prompt\n" + "".join(f"row {number}\n" for number in range(20)))


async def run(listener=None, **options):
    return await BatchRun(plan(**options), listener or Listener(), ledger=LEDGER).go()


@pytest.mark.parametrize("cap", [{"token_budget": 45}, {"max_cost": 0.075}])
async def test_a_cap_stops_the_batch_within_one_round_until_it_is_raised(service, cap):
    options = {"running": 3, "price": PRICE, **cap}
    stopped = await run(**options)
    assert (stopped.stopped.reason, stopped.finished) == ("cap", False)
    assert 5 <= len(service.requests) == stopped.succeeded == stopped.usage.calls < 5 + 3
    assert (await run(**options)).usage == stopped.usage
    listener = Listener()
    done = await run(listener, price=PRICE, max_cost=0.3)
    assert (done.finished, len(service.requests)) == (True, 20)
    assert done.usage == listener.usage == Usage(20, 140, 40, 180, 0.3)
    usage = "usage: 180 tokens (140 in, 40 out), cost 0.30"
    assert f"{usage}, earlier runs included" in summary_lines(done, plan().request)
    assert f"{usage}, all in earlier runs" in summary_lines(await run(price=PRICE), plan().request)


@pytest.mark.parametrize(
    "first, later, ending",
    [
        ({}, {}, "at this price, the batch's tokens cost 0.30"),
        ({"price": "1,4"}, {}, "at this price, the batch's tokens cost 0.30"),
        ({"price": PRICE}, {}, None),
        ({}, {"then": ("model/openai:other",)}, "price applies only to new calls"),
    ],
)
async def test_a_price_that_is_added_or_corrected_later_is_not_ignored(service, first, later, ending):
    await run(**first, **later)
    n_calls, listener = len(service.requests), Listener()
    await run(listener, price=PRICE, **later)
    notes = [note for note in listener.notes if "keep their recorded cost" in note]
    assert [note.endswith(ending) for note in notes] == ([True] if ending else [])
    assert len(service.requests) == n_calls


async def test_a_cap_binds_on_estimates_if_the_server_reports_no_tokens(service):
    service.script = lambda _: Reply(200, {"choices": [{"message": {"content": "x"}}]})
    summary = await run(running=2, token_budget=35)
    assert (summary.stopped.reason, summary.usage.estimated) == ("cap", len(service.requests))
    assert 35 <= summary.usage.tokens < 50


@pytest.mark.parametrize(
    "budget, options, message",
    [
        ({"max_cost": 1}, {}, "max_cost: small has no price"),
        ({"max_cost": 1, "price": PRICE}, {"then": ("model/openai:other",)}, "openai:other has no price"),
        ({"max_cost": float("nan"), "price": PRICE}, {}, "max_cost: must be a number"),
        ({"price": "-1,2"}, {}, "price: must be INPUT,OUTPUT"),
        ({"price": "1"}, {}, "price: must be INPUT,OUTPUT"),
        ({"rpm": 0}, {}, "rpm: must be a number"),
        ({"token_budget": 5}, {"handler": "textwrap:dedent"}, "no handler of this batch can report usage"),
        ({"tpm": 5}, {"handler": "textwrap:dedent"}, "tpm: applies only to a model"),
    ],
)
def test_options_that_cannot_work_are_refused(budget, options, message):
    with pytest.raises(InvalidInput, match=message):
        plan(**budget, **options)


@pytest.mark.parametrize("model", ["gpt-4.1", "openai:gpt-4.1", "chat"])
def test_the_price_list_serves_the_estimate_of_any_form_of_name(model):
    Path("wsaios.toml").write_text('[prices]\n"gpt-4.1" = {input = 2, output = 8}\n[models.chat]\nmodel = "gpt-4.1"\n')
    planned = plan(model=model, params=("max_tokens=100",))
    found = estimate(planned.arguments(), planned.models.served[model])
    assert (found.estimated_input_cost, found.max_output_cost) == (found.estimated_input_tokens * 2 / 1e6, 0.016)


async def test_a_result_that_was_cut_off_is_marked_in_the_files_and_the_summary(service):
    Path("in.csv").write_text("prompt,truncated\nlong,a\nshort,b\n")
    service.script = lambda request: chat("L", "length") if "long" in str(request.body) else None
    summary = await run(params={"max_tokens": 2})
    assert "truncated: 1 result may be incomplete" in "".join(summary_lines(summary, plan().request))
    assert [json.loads(line) for line in Path("out.jsonl").read_text().splitlines()] == [
        {"id": 1, "result": "L", "truncated": True},
        {"id": 2, "result": "SHORT"},
    ]
    await run(out="out.csv", keep_columns=True, params={"max_tokens": 2})
    assert list(csv.reader(Path("out.csv").read_text(encoding="utf-8-sig").splitlines())) == [
        ["id", "result", "result_truncated", "prompt", "truncated"],
        ["1", "L", "true", "long", "a"],
        ["2", "SHORT", "false", "short", "b"],
    ]


async def limit_after_a_task(service, **options):
    async with Scheduler(LEDGER) as scheduler:
        scheduler.add_model("chat", base_url=service.url, **options)
        await scheduler.result(await scheduler.submit("model/chat", {"prompt": "tea"}))
        (view,) = await scheduler.limit()
        return view


@pytest.mark.parametrize(
    "given, announced, expected",
    [
        ({}, {"requests": "500", "tokens": "200000"}, {"requests": 490, "tokens": 196_000}),
        ({"requests_per_minute": 100}, {"requests": "500", "tokens": "1000"}, {"requests": 98, "tokens": 980}),
        ({}, {"requests": "-1", "tokens": "nan"}, {}),
    ],
)
async def test_announced_limits_apply_unless_others_are_given(service, given, announced, expected):
    headers = {f"x-ratelimit-limit-{unit}": value for unit, value in announced.items()}
    service.script = lambda _: replace(chat("x"), headers=headers)
    rates = (await limit_after_a_task(service, **given)).limit.rates
    assert {unit: rate.amount for unit, rate in rates.items()} == pytest.approx(expected)


async def test_the_tokens_of_an_answer_are_charged_to_any_limit_on_tokens(service):
    async with Scheduler(LEDGER) as scheduler:
        scheduler.add_model("chat", base_url=service.url)
        await scheduler.limit(Limit("tenant:default", rates={"tokens": Rate(1000, 3600)}))
        await scheduler.result(await scheduler.submit("model/chat", {"prompt": "tea"}))
        assert [view.used for view in await scheduler.limit()] == [{}, {"tokens": 9}]


async def test_cached_answers_use_none_of_the_requests_per_minute(service):
    await run(cache=True)
    summary = await run(cache=True, fresh=True, rpm=0.1)
    assert (summary.succeeded, summary.usage, len(service.requests)) == (20, None, 20)


async def test_a_429_lowers_the_concurrency_of_a_model(service):
    service.script = lambda _: (
        error(429, "slow down", **{"retry-after-ms": "1"}) if len(service.requests) == 1 else None
    )
    assert (await limit_after_a_task(service)).allowed == 16
