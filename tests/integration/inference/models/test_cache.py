"""Identical requests are answered from the ledger."""

import asyncio
import json
from pathlib import Path

import pytest

from tests.acceptance.model_service import chat, error
from tests.unit.batches.bench import Listener, request_with
from wsaios import Scheduler
from wsaios.batches.plan.planner import prepare
from wsaios.batches.run.file_run import BatchRun
from wsaios.cli.batch.run import summary_lines
from wsaios.kernel.errors import TaskFailed


@pytest.fixture
async def scheduler(service):
    async with Scheduler("sqlite:///work.db") as running:
        running.add_model("small", base_url=service.url, cache=True)
        yield running


async def ask(scheduler, model="small", tenant="default", **arguments):
    task = await scheduler.submit(f"model/{model}", arguments or {"prompt": "tea"}, tenant=tenant)
    return await scheduler.result(task)


async def test_a_later_batch_pays_only_for_new_prompts(service):
    async def run(name, prompts, *, cache=True):
        Path(f"{name}.csv").write_text("\n".join(["prompt", *prompts]))
        options = {"model": "m", "base_url": service.url, "cache": cache, "fresh": True}  # no reuse, only the cache
        request = request_with(source=f"{name}.csv", out=f"{name}.out", **options)
        plan = prepare(request, Path.cwd(), lambda _: None, lambda _: None)
        summary = await BatchRun(plan, Listener(), ledger="sqlite:///work.db").go()
        results = [json.loads(line)["result"] for line in plan.paths.results.read_text().splitlines()]
        assert results == [each.upper() for each in prompts]
        return summary, list(summary_lines(summary, request))

    assert (await run("first", ["a", "b", "a", "a"]))[0].cache_hits == 2
    summary, lines = await run("second", ["b", "c", "a"])
    assert (service.prompts, summary.usage.calls) == (["a", "b", "c"], 1)
    assert "cache: 2 hits" in lines
    assert (await run("third", ["a"], cache=False))[0].cache_hits is None
    assert service.prompts == ["a", "a", "b", "c"]


async def test_any_difference_is_a_miss(scheduler, service, spare):
    service.script = lambda _: chat("{}")
    scheduler.add_model("large", base_url=service.url, cache=True)
    scheduler.add_model("moved", model="small", base_url=spare.url, cache=True)
    variants = [
        {},
        {"tenant": "other"},
        {"model": "large"},
        {"model": "moved"},
        {"prompt": "tea", "system": "Be brief."},
        {"prompt": "tea", "params": {"seed": 1}},
        {"prompt": "tea", "schema": {"type": "object"}},
        {"url": "/v1/chat/completions", "body": {"messages": [{"role": "user", "content": "tea"}]}},
    ]
    first, second = [[await ask(scheduler, **each) for each in variants] for _ in range(2)]
    assert first == second
    assert len(service.requests) + len(spare.requests) == len(variants)


async def test_tenants_that_share_a_call_share_no_answer(scheduler):
    numbers = iter(range(9))

    class Counter:
        def generate(self, inputs):
            return [str(next(numbers)) for _ in inputs]

    scheduler.add_model("counter", Counter, batch_size=4, cache=True)
    a, b, a_again, b_again = await asyncio.gather(*(ask(scheduler, "counter", tenant) for tenant in "abab"))
    assert a == a_again != b == b_again


async def test_a_failure_is_neither_cached_nor_shared(scheduler, service):
    service.script = lambda _: error(400, "no") if len(service.requests) == 1 else None
    results = await asyncio.gather(ask(scheduler), ask(scheduler), return_exceptions=True)
    assert {type(each) for each in results} == {TaskFailed, str}
    assert (await ask(scheduler), len(service.requests)) == ("TEA", 2)


async def test_an_answer_expires(scheduler, service):
    scheduler.add_model("brief", base_url=service.url, cache=True, cache_ttl_s=1e-6)
    await ask(scheduler, "brief")
    await ask(scheduler, "brief")
    assert len(service.requests) == 2


async def test_a_cached_answer_is_still_marked_as_cut_off(scheduler, service):
    service.script = lambda _: chat("TE", "length")
    for _ in range(2):
        task = await scheduler.submit("model/small", {"prompt": "tea", "params": {"max_tokens": 1}})
        await scheduler.result(task)
    usage = (await scheduler.status(task)).usage
    assert (usage.truncated, usage.tokens, len(service.requests)) == (1, 0, 1)
