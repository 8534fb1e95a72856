"""Kinds of tokens, their prices and currencies, and estimates for calls without an answer."""

import asyncio
import threading
from pathlib import Path

import pytest
from typer.testing import CliRunner

from tests.acceptance.model_service import Reply, chat, delta, error, events
from tests.integration.inference.models.batch_plans import plan
from tests.integration.inference.models.single_tasks import LEDGER, finished
from tests.integration.timeouts import deferred_timeouts
from tests.polling import eventually
from tests.unit.batches.bench import Listener
from wsaios import Context, Scheduler, Usage
from wsaios.batches.run.file_run import BatchRun
from wsaios.cli.batch.run import summary_lines
from wsaios.cli.root import app
from wsaios.kernel.costs.usage import format_usage
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.sdk.embedded.scheduler import view_of

PRICE = {"input": 1000, "output": 4000}
PROMPT = {"prompt": "x" * 384}
"""Estimated at 100 tokens."""
OPENAI = "https://api.openai.com/v1"
DETAILED = {
    "prompt_tokens": 1000,
    "completion_tokens": 100,
    "prompt_tokens_details": {"cached_tokens": 700, "cache_write_tokens": 200},
    "completion_tokens_details": {"reasoning_tokens": 60},
}


def answer(usage, text="fine"):
    return Reply(200, {**chat(text).body, "usage": usage})


async def usage_of(arguments=PROMPT, **model):
    async with Scheduler(LEDGER) as scheduler:
        scheduler.add_model("chat", **{"price": PRICE, **model})
        return (await finished(scheduler, "model/chat", arguments, max_attempts=1)).usage


def price_of(scheduler, model):
    return view_of(scheduler).registry.specs[f"model/{model}"].price


@pytest.mark.parametrize(
    "own, cost",
    [({}, 1.4), ({"cached_input": 100}, 0.77), ({"cached_input": 0, "cache_write": 2000, "reasoning": 1000}, 0.72)],
)
async def test_each_token_is_priced_once_by_its_kind(service, own, cost):
    service.script = lambda _: answer(DETAILED)
    usage = await usage_of(base_url=service.url, price=PRICE | own)
    assert usage == Usage(
        1, 1000, 100, 1100, cost, cached_input_tokens=700, cache_write_tokens=200, reasoning_tokens=60
    )
    assert "1,000 in, of which 700 cached and 200 written to the cache; 100 out, of which 60 reas" in format_usage(
        usage
    )
    shown = await asyncio.to_thread(CliRunner().invoke, app, ["usage", "--ledger", LEDGER])
    assert shown.output.splitlines()[1].split()[:8] == ["chat", "1", "1,000", "700", "200", "100", "60", "1,100"]


async def test_a_part_cannot_exceed_its_total(service):
    service.script = lambda _: answer({"prompt_tokens": 10, "prompt_tokens_details": {"cached_tokens": 500}}, "")
    usage = await usage_of(base_url=service.url, price=PRICE | {"cached_input": 100})
    assert 0 < usage.cached_input_tokens <= usage.input_tokens
    assert usage.cost > 0


@pytest.mark.parametrize(
    "reply, params, written",
    [
        (Reply(0), {}, 0),
        (answer(None, "y" * 40), {}, 10),
        (answer({"prompt_tokens": 0, "completion_tokens": 0}, "y" * 40), {}, 10),
        (events(delta("y" * 20), delta("y" * 20)), {"stream": True}, 10),
        (events(delta("y" * 40), "[DONE]"), {"stream": True}, 10),
    ],
)
async def test_a_call_without_counts_is_charged_an_estimate(service, reply, params, written):
    service.script = lambda _: reply
    usage = await usage_of(base_url=service.url, params=params)
    assert usage == Usage(1, 100, written, 100 + written, (100 + 4 * written) / 1000, estimated=1)
    assert format_usage(usage).endswith("estimated for 1 of 1 call")


@pytest.mark.parametrize("ending", ["request timeout", "task timeout", "cancel"])
async def test_a_call_that_is_given_up_is_charged_its_input(service, ending):
    arrived, released = threading.Event(), threading.Event()
    service.script = lambda _: (arrived.set(), released.wait(60), None)[-1]
    async with Scheduler(LEDGER) as scheduler:
        own = {"timeout_s": 0.3} if ending == "request timeout" else {}
        scheduler.add_model("chat", base_url=service.url, price=PRICE, **own)
        await view_of(scheduler).registry.models.load()
        options = {"timeout_s": 0.3} if ending == "task timeout" else {}
        with deferred_timeouts():
            task = await scheduler.submit("model/chat", PROMPT, max_attempts=1, **options)
            if ending != "request timeout":
                await asyncio.to_thread(arrived.wait, 60)
        if ending == "cancel":
            await scheduler.cancel(task)
        total, *_ = await eventually(scheduler.usage, lambda totals: totals[0].calls)
        released.set()
    assert (total.input_tokens, total.cost, total.estimated) == (100, 0.1, 1)


async def test_a_call_that_a_stop_cuts_off_marks_the_cost_as_a_lower_bound(service):
    arrived, released = threading.Event(), threading.Event()
    service.script = lambda _: (arrived.set(), released.wait(60), None)[-1]
    async with Scheduler(LEDGER, grace_s=0) as scheduler:
        scheduler.add_model("chat", base_url=service.url, price=PRICE)
        step = {"id": "ask", "model": "chat", "args": PROMPT}
        run = await scheduler.run_workflow({"name": "night", "steps": [step]})
        await asyncio.to_thread(arrived.wait, 60)
    released.set()
    scheduler = Scheduler(LEDGER)
    scheduler.add_model("chat", base_url=service.url, price=PRICE)
    async with scheduler:
        usage = (await scheduler.run_end(run.id)).usage
        (total,) = await scheduler.usage()
    assert (usage.calls, usage.lost, total.lost) == (1, 1, 1)
    assert "cost at least" in format_usage(usage)


@pytest.mark.parametrize("ending, written", [("cancel", 500), ("not connected", 0), ("dropped", 0)])
async def test_under_a_cap_an_abandoned_call_counts_the_average_answer(service, monkeypatch, ending, written):
    arrived, released = threading.Event(), threading.Event()

    async def never_connect(*_, **__):
        arrived.set()
        await asyncio.Event().wait()

    async def ask_twice(context: Context):
        await context.call("first", "model/chat", PROMPT)
        service.script = lambda _: Reply(0) if ending == "dropped" else (arrived.set(), released.wait(60), None)[-1]
        if ending == "not connected":
            monkeypatch.setattr("aiohttp.TCPConnector.connect", never_connect)
        await context.call("second", "model/chat", PROMPT, max_attempts=1)

    service.script = lambda _: answer({"prompt_tokens": 100, "completion_tokens": 500})
    async with Scheduler(LEDGER) as scheduler:
        scheduler.add_model("chat", base_url=service.url, price=PRICE)
        scheduler.add_handler("ask_twice", ask_twice)
        task = await scheduler.submit("ask_twice", max_cost=100, max_attempts=1)
        if ending != "dropped":
            await asyncio.to_thread(arrived.wait, 60)
            await scheduler.cancel(task)
        total, *_ = await eventually(scheduler.usage, lambda totals: totals[0].calls == 2)
        released.set()
    assert (total.output_tokens, total.estimated) == (500 + written, 1)


async def test_a_request_that_was_refused_or_never_sent_is_free(service):
    service.script = lambda _: error(500, "sorry")
    assert await usage_of(base_url=service.url) is None
    service.shutdown()
    service.server_close()
    assert await usage_of(base_url=service.url) is None


async def test_an_endpoint_that_drops_a_request_is_charged_beside_the_one_that_answers(service, spare):
    service.script = lambda _: Reply(0)
    usage = await usage_of(endpoints=[{"base_url": service.url}, {"base_url": spare.url, "weight": 0}])
    assert (usage.calls, usage.input_tokens, usage.estimated) == (2, 107, 1)


async def test_a_fallback_is_charged_at_its_own_price(service):
    async with Scheduler(LEDGER) as scheduler:
        scheduler.add_model("large", base_url=service.url, price=PRICE)
        scheduler.add_model("small", base_url=service.url, price={"input": 1000})
        served = view_of(scheduler).registry.models.served
        served["large"].fallback = served["small"]
        assert (await finished(scheduler, "model/large", PROMPT)).usage.cost == 0.007


async def test_a_cap_binds_at_the_published_price_and_the_summary_names_its_source(service, monkeypatch):
    # The service is the proxy, so that nothing leaves this machine.
    monkeypatch.setenv("HTTP_PROXY", service.url.removesuffix("/v1"))
    monkeypatch.setenv("OPENAI_BASE_URL", "http://api.openai.com/v1")
    service.script = lambda _: answer({"prompt_tokens": 100_000, "completion_tokens": 0})
    await asyncio.to_thread(Path("in.csv").write_text, "prompt\n" + "".join(f"row {n}\n" for n in range(20)))
    planned = plan(model="gpt-4o-mini", max_cost=0.04)
    summary = await BatchRun(planned, Listener(), ledger=LEDGER).go()
    assert summary.stopped.reason == "cap"
    assert summary.usage.cost == summary.usage.cost_usd == pytest.approx(0.015 * len(service.requests))
    lines = "\n".join(summary_lines(summary, planned.request))
    assert "price of gpt-4o-mini: 0.15 in, 0.075 cached, 0.6 out (USD per million tokens), from genai-prices" in lines


@pytest.mark.parametrize(
    "other, published",
    [
        ({"input": 1}, False),
        ({"input": 1, "currency": "EUR"}, False),
        ({"input": 1, "currency": "USD"}, True),
        ({"input": 0}, True),
    ],
)
def test_a_published_price_is_used_only_beside_prices_in_dollars(other, published):
    scheduler = Scheduler(LEDGER)
    scheduler.add_model("gpt-4o-mini", base_url=OPENAI)
    assert price_of(scheduler, "gpt-4o-mini").currency == "USD"
    scheduler.add_model("gpt-4o", base_url=OPENAI, price=other)
    assert price_of(scheduler, "gpt-4o").source == ""
    assert (price_of(scheduler, "gpt-4o-mini") is not None) == published


def test_a_cap_that_lacks_a_price_because_of_its_currency_says_so():
    Path("in.csv").write_text("prompt\ntea\n")
    Path("wsaios.toml").write_text("[prices]\nother = {input = 7}\n")
    with pytest.raises(InvalidInput, match=r'has no price.*currency = "USD"'):
        plan(model="openai:gpt-4o-mini", max_cost=1)


def test_prices_in_two_currencies_are_refused():
    Path("wsaios.toml").write_text('[prices]\na = {input = 7, currency = "CNY"}\n')
    with pytest.raises(InvalidInput, match="CNY and USD"):
        Scheduler(LEDGER).add_model("b", price={"input": 1, "currency": "USD"})
    with Path("wsaios.toml").open("a") as file:
        file.write('[models.b]\nprice = {input = 1, currency = "USD"}\n')
    with pytest.raises(InputError, match="CNY and USD"):
        Scheduler(LEDGER)


async def test_costs_from_before_a_change_of_currency_are_shown_apart(service):
    await usage_of(base_url=service.url, price={"input": 2000})
    await usage_of(base_url=service.url, price={"input": 1000, "currency": "USD"})
    shown = await asyncio.to_thread(CliRunner().invoke, app, ["usage", "--ledger", LEDGER])
    assert "0.007 USD and 0.014 in your own currency" in shown.output
