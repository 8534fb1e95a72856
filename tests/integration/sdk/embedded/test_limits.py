"""Limits as users set them: in code, while work runs, on the command line; what they let through, and what they say."""

import asyncio
import json
import threading
import time
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner, Result

from tests.integration.engines.processes import handlers
from tests.integration.sdk.embedded.conftest import Gate
from wsaios import Client, Context, LaneSpec, Learn, Limit, Rate, RetryAfter, Scheduler, Settings
from wsaios.cli.root import app
from wsaios.kernel.errors import InvalidInput, TaskFailed

LIMIT_S = 30.0


async def seen(gate: Gate, count: int) -> None:
    async with asyncio.timeout(LIMIT_S):
        await gate.seen(count)


async def test_a_limit_blocks_and_releases_tasks_and_why_names_it_and_its_holders(url: str) -> None:
    gate = Gate()
    async with Scheduler(url, limits=[Limit("tenant:acme", {"tasks": 1})]) as scheduler:
        scheduler.add_handler("gate", gate)
        first = await scheduler.submit("gate", {"name": 1}, tenant="acme")
        await seen(gate, 1)
        second, third = [await scheduler.submit("gate", {"name": name}, tenant="acme") for name in (2, 3)]
        other = await scheduler.submit("gate", {"name": 4}, tenant="other")
        await seen(gate, 2)
        why = await third.why()
        assert (why.waits_for, why.ahead) == ("limit", 1)
        assert why.detail == f"limit 'tenant:acme' allows 1 at a time, with 1 running; held by {first.id}"
        (view,) = await scheduler.limit(Limit("tenant:acme", {"tasks": 2}))
        assert view.limit.running == {"tasks": 2}
        await seen(gate, 3)
        gate.open()
        for task in (first, second, third, other):
            await task.result(timeout_s=LIMIT_S)
    assert gate.came == [1, 4, 2, 3]


async def test_why_gives_advice_for_a_task_that_needs_more_than_the_capacity(url: str) -> None:
    async with Scheduler(url, limits=[Limit("tenant:acme", {"gpu": 1})]) as scheduler:
        scheduler.add_handler("free", lambda: "free")
        task = await scheduler.submit("free", tenant="acme", resources={"gpu": 4})
        # One behind it in the same shard starts as soon as it is out of the way.
        await (await scheduler.submit("free", tenant="acme")).result(timeout_s=LIMIT_S)

        async def said(gpu: float) -> str:
            await scheduler.limit(Limit("tenant:acme", {"gpu": gpu}))
            return (await task.why()).detail

        too_much = "asks for 4 gpu of limit 'tenant:acme', which has {}: raise the limit and resume it, or cancel it"
        assert [await said(1), await said(2)] == [too_much.format(1), too_much.format(2)]
        assert await said(4) == "it asked for more than its limits allowed, but they are high enough now: resume it"
        await scheduler.resume(task.id)
        assert await task.result(timeout_s=LIMIT_S) == "free"


async def test_why_names_who_holds_a_concurrency_key(url: str) -> None:
    gate = Gate()
    scheduler = Scheduler(url)
    scheduler.add_handler("gate", gate, concurrency_key="lock")
    async with scheduler:
        first = await scheduler.submit("gate")
        await seen(gate, 1)
        second = await scheduler.submit("gate")
        assert (await second.why()).detail == f"concurrency key 'lock' is at its limit; held by {first.id}"
        gate.open()
        await second.result(timeout_s=LIMIT_S)


@pytest.mark.parametrize("limit", [{"running": 1}, {"concurrency_key": "lock"}])
async def test_a_function_that_timed_out_keeps_its_limits_but_not_its_slot(url: str, limit: dict[str, Any]) -> None:
    begun, over = [], threading.Event()

    def slow(name: int) -> int:
        begun.append(name)
        over.wait(LIMIT_S)
        return name

    scheduler = Scheduler(url, lanes={"thread": 1})
    scheduler.add_handler("slow", slow, timeout_s=0.05, max_attempts=1, **limit)
    scheduler.add_handler("free", lambda: "free")
    async with scheduler:
        first = await scheduler.submit("slow", {"name": 1})
        with pytest.raises(TaskFailed, match=r"0\.05 s"):
            await first.result(timeout_s=LIMIT_S)
        second = await scheduler.submit("slow", {"name": 2}, timeout_s=LIMIT_S)
        assert await (await scheduler.submit("free")).result(timeout_s=LIMIT_S) == "free"
        why = await second.why()
        assert (why.waits_for, begun) == ("limit", [1])
        assert why.detail.endswith(f"held by {first.id}")
        over.set()
        assert await second.result(timeout_s=LIMIT_S) == 2


async def test_a_stored_limit_overrides_the_limits_of_lanes_and_handlers(url: str) -> None:
    gate, lane = Gate(), LaneSpec("gpu", 10, resources={"gpu": 1.0})
    async with Scheduler(url, lanes={"gpu": lane}) as scheduler:
        scheduler.add_handler("gate", gate, lane="gpu", resources={"gpu": 0.25}, running=3)
        tasks = [await scheduler.submit("gate", {"name": name}) for name in range(9)]
        await seen(gate, 3)
        assert [(each.limit.on, each.running) for each in await scheduler.limit()] == [
            ("handler:gate", {"tasks": 3}),
            ("lane:gpu", {"tasks": 3, "gpu": 0.75}),
        ]
        await scheduler.limit(Limit("handler:gate", {"tasks": 9}))
        await seen(gate, 4)
        why = await tasks[8].why()
        assert why.detail.startswith("limit 'lane:gpu' has 0 of 1 gpu left, and the task needs 0.25; held by ")
        assert why.detail.endswith(" and 1 other")
        gate.open()
        for task in tasks:
            await task.result(timeout_s=LIMIT_S)


@pytest.mark.slow
async def test_a_rate_wakes_by_itself_and_continues_after_a_restart_where_it_was(url: str) -> None:
    began: list[float] = []

    def call() -> None:
        began.append(time.monotonic())

    limits = [Limit("handler:call", rates={"requests": Rate(4, 1.0)})]
    async with Scheduler(url, limits=limits) as scheduler:
        scheduler.add_handler("call", call)
        before = time.monotonic()
        tasks = [await scheduler.submit("call") for _ in range(9)]
        for task in tasks[:3]:
            await task.result(timeout_s=LIMIT_S)
    scheduler = Scheduler(url)
    scheduler.add_handler("call", call)
    async with scheduler:
        for task in tasks:
            await scheduler.result(task.id, timeout_s=LIMIT_S)
    assert len(began) == 9
    # A start counts when it is decided. Its call begins a commit later, however long that takes.
    assert began[4] - before > 1
    assert began[8] - before > 2


@pytest.mark.parametrize("lane", ["default", "thread", "process"])
async def test_what_a_call_did_not_use_is_given_back(url: str, lane: str) -> None:
    async def coroutine(context: Context) -> None:
        context.used(tokens=10)

    def function(context: Context) -> None:
        context.used(tokens=10)

    chosen = {"default": coroutine, "thread": function, "process": handlers.spend}[lane]
    limits = [Limit(f"lane:{lane}", rates={"tokens": Rate(100, 3600)})]
    async with Scheduler(url, limits=limits) as scheduler:
        scheduler.add_handler("spend", chosen, lane=lane, costs={"tokens": 60})
        tasks = [await scheduler.submit("spend") for _ in range(4)]
        for task in tasks:
            await task.result(timeout_s=LIMIT_S)
        (view,) = await scheduler.limit()
        assert view.used == {"tokens": 40}


async def test_a_handler_finds_out_how_many_calls_a_service_takes(url: str) -> None:
    inside, refused = 0, 0

    async def ask() -> None:
        nonlocal inside, refused
        inside += 1
        try:
            if inside > 4:
                refused += 1
                raise RetryAfter(0.01, "too many")
            await asyncio.sleep(0.005)
        finally:
            inside -= 1

    async with Scheduler(url) as scheduler:
        scheduler.add_handler("ask", ask, learn=Learn(start=32))
        # Together: one by one a slow machine would never have more of them in flight than the service takes.
        tasks = await asyncio.gather(*(scheduler.submit("ask") for _ in range(200)))
        for task in tasks:
            await task.result(timeout_s=LIMIT_S)
        (view,) = await scheduler.limit()
    assert view.allowed is not None
    assert view.allowed < 12
    # Without learning each of 200 would be refused again and again.
    assert refused < 150


@pytest.mark.parametrize(
    "limits, told",
    [
        (
            [Limit("tenant", {"tasks": 1})],
            "limits[0].on: must be one of lane:NAME, handler:NAME, tenant:NAME, key:NAME",
        ),
        ([Limit("tennant:a", {"tasks": 1})], "did you mean 'tenant'?"),
        ([Limit("key:a"), Limit("key:a")], "limits[1]: there are two limits for 'key:a'"),
        ([Limit("key:a", {"tasks": 1.5})], "limits[0].running['tasks']: must be an integer from 0 to 1000000"),
        ([Limit("key:a", {"g p u": 1})], "a unit name consists of letters, digits and _"),
        ([Limit("key:a", {"gpu": -1})], "limits[0].running['gpu']: must be a number from 1e-06"),
        ([Limit("key:a", rates={"requests": 5})], "limits[0].rates['requests']: must be Rate(amount, per_s), not 5"),  # type: ignore[dict-item]
        ([Limit("key:a", rates={"requests": Rate(0.5, 1)})], "rates['requests'].amount: must be a number from 1 to"),
        ([Limit("key:a", rates={"requests": Rate(5, 0)})], "rates['requests'].per_s: must be a number of seconds"),
        ([Limit("key:a", rates={"requests": Rate(5, 1, 0.5)})], "rates['requests'].burst: must be a number from 1 to"),
        ([Limit("key:a", learn=Learn(start=5, most=3))], "limits[0].learn.start: must be an integer from 1 to 3"),
        ({"key:a": 1}, "limits: must be a list of Limit(…)"),
    ],
)
def test_a_limit_that_could_not_hold_is_refused_by_name(url: str, limits: Any, told: str) -> None:
    with pytest.raises(InvalidInput) as caught:
        Scheduler(url, limits=limits)
    assert told in str(caught.value)


async def test_invalid_resource_requests_are_refused_and_change_nothing(scheduler: Scheduler) -> None:
    with pytest.raises(InvalidInput, match=r"rates\['requests'\]: must be AMOUNT/TIME, such as 60/m"):
        scheduler.add_handler("a", print, rates={"requests": "60"})
    with pytest.raises(InvalidInput, match=r"running: must be an integer from 1"):
        scheduler.add_handler("a", print, running=0)
    with pytest.raises(InvalidInput, match=r"resources\['tasks'\]: tasks are counted automatically"):
        scheduler.add_handler("a", print, resources={"tasks": 1})
    with pytest.raises(InvalidInput, match=r"lanes\['gpu'\].resources\['gpu'\]: must be a number from 0"):
        Scheduler(scheduler.url, settings=Settings(lanes=(LaneSpec("gpu", 1, resources={"gpu": -1.0}),)))
    await scheduler.start()
    with pytest.raises(InvalidInput, match=r"costs\['requests'\]: requests are counted automatically"):
        await scheduler.submit("a", costs={"requests": 2})
    with pytest.raises(InvalidInput, match=r"limit.on: there is no lane 'gpv'; known lanes: default"):
        await scheduler.limit(Limit("lane:gpv", {"gpu": 1.0}))
    assert await scheduler.limit() == []


@pytest.fixture
def ledger(tmp_path: Path) -> Path:
    made = tmp_path / "work.db"
    with Client(f"sqlite:///{made}") as client:
        client.submit("any")
    return made


def limit(ledger: Path, *words: str) -> Result:
    return CliRunner().invoke(app, ["limit", *words, "--ledger", str(ledger)])


def test_the_command_sets_shows_lists_and_removes_limits(ledger: Path) -> None:
    assert limit(ledger, "list").stdout == "no limits\n"
    words = [
        "--running",
        "5",
        "--running",
        "gpu=0.5",
        "--rate",
        "60/m",
        "--rate",
        "tokens=1e5/30s",
        "--learn",
        "start=3",
    ]
    assert limit(ledger, "set", "tenant:acme", *words).exit_code == 0
    assert limit(ledger, "set", "key:*", "--running", "1").exit_code == 0
    found = json.loads(limit(ledger, "show", "tenant:acme", "--json").stdout)["limit"]
    assert found == {
        "on": "tenant:acme",
        "running": {"tasks": 5.0, "gpu": 0.5},
        "rates": {
            "requests": {"amount": 60.0, "per_s": 60.0, "burst": None},
            "tokens": {"amount": 100_000.0, "per_s": 30.0, "burst": None},
        },
        "learn": {"start": 3, "least": 1, "most": 1000, "cut": 0.5},
    }
    table = limit(ledger, "list").stdout
    assert "0/5 tasks, 0/0.5 gpu, 0/60 requests in 60 s, 0/100000 tokens in 30 s" in table
    assert limit(ledger, "remove", "tenant:acme").stdout == "no limit for tenant:acme\n"
    assert [each["limit"]["on"] for each in json.loads(limit(ledger, "list", "--json").stdout)] == ["key:*"]


@pytest.mark.parametrize(
    "words, told",
    [
        (["set", "tenant:a"], "give --running, --rate or --learn"),
        (["set", "a", "--running", "1"], "must be one of lane:NAME"),
        (["set", "tenant:a", "--running", "many"], "running tasks: must be a number, not 'many'"),
        (["set", "tenant:a", "--running", "1", "--running", "2"], "running tasks: is set twice"),
        (["set", "tenant:a", "--rate", "60"], "rate requests: must be AMOUNT/TIME, such as 60/m, 100000/30s or 5/d"),
        (["set", "tenant:a", "--rate", "5/0s"], "per_s: must be a number of seconds from 0.001"),
        (["set", "tenant:a", "--learn", "pace=3"], "unknown setting 'pace'; valid settings: start, least, most, cut"),
        (["show", "tenant:a"], "there is no limit for 'tenant:a'; known limits: none"),
    ],
)
def test_an_invalid_limit_expression_is_refused_and_changes_nothing(ledger: Path, words: list[str], told: str) -> None:
    done = limit(ledger, *words)
    assert (done.exit_code, done.stdout) == (2, "")
    assert told in " ".join(done.stderr.split())
    assert limit(ledger, "list").stdout == "no limits\n"


@pytest.mark.parametrize("lane", ["thread", "process"])
async def test_the_halves_of_a_failing_micro_batch_are_requests_like_any_other(url: str, lane: str) -> None:
    async with Scheduler(url) as scheduler:
        scheduler.add_handler("rows", handlers.rows, lane=lane, batch_size=4, max_attempts=1, rates={"requests": "9/h"})
        batch = await scheduler.submit_many("rows", [{"i": 1}, {"i": 2}, {"i": 3}, {"i": None}], backoff_max_s=0)
        assert (await batch.wait(timeout_s=LIMIT_S)).ended == {"succeeded": 3, "failed": 1}
        assert [view.used for view in await scheduler.limit()] == [{"requests": 1 + 1 + 2 + 2}]


@pytest.mark.parametrize(
    "limit, refusal",
    [
        (Limit("handler:model/caht", {"tasks": 1}), "there is no handler 'model/caht'"),
        (Limit("handler:model/chat", rates={"usd": Rate(5, 86_400)}), "counts no 'usd'"),
        (Limit("handler:model/chat", {"gpu": 1}), "counts no 'gpu'"),
        (Limit("handler:model/chat", {"tasks": 1}, {"tokens": Rate(9, 60), "requests": Rate(9, 60)}), None),
        (Limit("handler:model/own", {"gpu": 1}, {"usd": Rate(5, 86_400)}), None),
        (Limit("handler:search", rates={"usd": Rate(5, 86_400)}), None),
        (Limit("handler:wsaios.command", {"tasks": 1}), None),
        (Limit("handler:*", {"tasks": 1}), None),
        (Limit("handler:deleted"), None),
    ],
)
async def test_a_limit_that_could_count_nothing_is_refused(url: str, limit: Limit, refusal: str | None) -> None:
    async with Scheduler(url) as scheduler:
        scheduler.add_handler("search", Gate())
        scheduler.add_handler("model/chat", Gate())
        scheduler.add_handler("model/own", Gate(), costs={"usd": 0.01}, resources={"gpu": 1})
        with pytest.raises(InvalidInput, match=refusal) if refusal else nullcontext():
            await scheduler.limit(limit)
        assert (limit in [view.limit for view in await scheduler.limit()]) == (limit.bounds and not refusal)
