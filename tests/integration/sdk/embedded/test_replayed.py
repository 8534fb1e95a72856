"""A run that was recorded in a ledger is replayed: the same core comes to the same order of dispatch."""

import asyncio
import json
import os
import subprocess
import sys
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from random import Random
from typing import Any

import pytest
from typer.testing import CliRunner

from tests.integration.scheduler.callbacks.receiver import SECRET, Receiver
from wsaios import LaneSpec, Limit, RetryAfter, Scheduler, Settings
from wsaios.cli.root import app
from wsaios.cli.simulate.options import SimulateOptions
from wsaios.cli.simulate.settings import setting_of
from wsaios.definitions.calls import MAX_STAGES
from wsaios.kernel.policy import PROFILES, Ordering, Priority
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import HISTORY_KEPT
from wsaios.scheduler.components.executor.limits.limiter import Limiter
from wsaios.sdk.admin.maintenance import reading_of
from wsaios.simulation.replay import Replay, ReplaySettings
from wsaios.simulation.trace import Trace, TraceOptions, adjusted
from wsaios.simulation.trace_ledger import KEYS_IN_CODE, PARENTS, ledger_trace

SLOTS = 3
SLOW_S = 0.02
Call = tuple[str, float, dict[str, Any]]
"""Handler, how long it takes in ms, and options."""


async def work(ms: float) -> None:
    await asyncio.sleep(ms / 1000)


async def slow(n: int) -> int:
    await asyncio.sleep(SLOW_S)
    return n


async def quick(n: int) -> int:
    return n


async def record(url: str, policy: str) -> None:
    scheduler = Scheduler(url, settings=Settings(lanes=(LaneSpec("default", SLOTS),), policy=policy))
    scheduler.add_handler("work", work)
    await scheduler.start()
    rng = Random(4)
    # Two seconds apart: run times, which are measured anew in a replay, must not decide which comes first.
    begun, seconds = datetime.now(UTC), rng.sample(range(1, 400, 2), 120)
    calls: list[Call] = []
    for place in range(120):
        options = {"priority": rng.choice((-60, 0, 0, 3, 60)), "deadline": begun + timedelta(seconds=seconds[place])}
        calls.append(("work", rng.random() * 8, options))
    await run(scheduler, calls)


async def run(scheduler: Scheduler, calls: list[Call]) -> None:
    """Let many come at once, again and again, so that something waits however slow the disk is."""
    tasks = []
    try:
        for first in range(0, len(calls), 40):
            some = calls[first : first + 40]
            tasks += await asyncio.gather(*(scheduler.submit(name, {"ms": ms}, **more) for name, ms, more in some))
            await asyncio.sleep(0.01)
        for task in tasks:
            await task.result(timeout_s=30)
    finally:
        await scheduler.stop()


def dispatched(url: str) -> list[int]:
    """Places of the tasks by id, in the order in which they were dispatched."""
    found = []
    with reading_of(url) as reads:
        for place, view in enumerate(reads.task_list((), 0, 1000)):
            assert view.outcome is not None
            began = [entry[1] for entry in view.outcome.body.history if entry[0] == State.RUNNING]
            found += [(at_us, view.outcome.key, place) for at_us in began]
    return [place for _, _, place in sorted(found)]


def recorded(url: str) -> Trace:
    with reading_of(url) as reads:
        return adjusted(ledger_trace(reads, url), TraceOptions())


def flipped(_: Priority) -> Callable[[int, int], int]:
    return lambda priority, enqueued_us: enqueued_us + priority * 600_000_000


@pytest.mark.parametrize("policy", ["fcfs", "priority", "deadline"])
async def test_a_recorded_run_replays_to_the_identical_order(tmp_path: Path, policy: str) -> None:
    url = f"sqlite:///{tmp_path / 'run.db'}"
    await record(url, policy)
    order = dispatched(url)
    trace = recorded(url)
    assert {job.grade for job in trace.jobs} == {"bulk", "default", "interactive"}
    assert list(Replay(trace, Ordering(PROFILES[policy]), ReplaySettings(SLOTS)).run().order) == order
    arguments = ["simulate", "--from-ledger", url, "--policy", policy, "--slots", str(SLOTS), "--json"]
    told = CliRunner().invoke(app, arguments)
    assert json.loads(told.stdout)["policies"][0]["classes"][0]["count"] == len(order)


async def test_micro_batches_replay_to_the_identical_calls(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'run.db'}"
    scheduler = Scheduler(url, settings=Settings(lanes=(LaneSpec("default", 2),), policy="priority"))
    calls = 0

    async def together(rows: list[dict[str, float]]) -> list[None]:
        nonlocal calls
        calls += 1
        await asyncio.sleep(max(row["ms"] for row in rows) / 1000)
        return [None] * len(rows)

    scheduler.add_handler("work", together, batch_size=4)
    await scheduler.start()
    rng = Random(6)
    await run(scheduler, [("work", 2 + rng.random() * 8, {"priority": rng.randrange(-40, 40)}) for _ in range(120)])
    order, trace = dispatched(url), recorded(url)
    replayed = Replay(trace, Ordering(PROFILES["priority"]), ReplaySettings(2, batch_sizes={"work": 4})).run()
    assert list(replayed.order) == order
    assert len(replayed.turns) == 2 * calls < 2 * len(order)


@pytest.mark.slow
@pytest.mark.regression
async def test_what_waited_for_its_time_or_for_other_tasks_had_its_place_meanwhile(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'run.db'}"
    scheduler = Scheduler(url, settings=Settings(lanes=(LaneSpec("default", 1),), policy="fcfs"))
    scheduler.add_handler("work", work)
    rng, tasks = Random(7), list[Any]()
    async with scheduler:
        for place in range(80):
            options: dict[str, Any] = {"depends_on": [rng.choice(tasks)]} if place % 5 == 4 else {}
            if place % 7 == 0:
                options["delay_s"] = rng.random() / 5
            tasks.append(await scheduler.submit("work", {"ms": 2 + rng.random() * 8}, **options))
        for task in tasks:
            await task.result(timeout_s=30)
    order, trace = dispatched(url), recorded(url)
    assert order != sorted(order)
    assert list(Replay(trace, Ordering(PROFILES["fcfs"]), ReplaySettings(1)).run().order) == order


async def test_depth_counts_in_a_replay_as_it_did(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'run.db'}"
    async with Scheduler(url, lanes={"default": 1}, policy="balanced") as scheduler:
        scheduler.add_handler("work", work)
        await scheduler.pause("all")
        parent = await scheduler.submit("work", {"ms": 1})
        others = [await scheduler.submit("work", {"ms": 1}) for _ in range(3)]
        child = await scheduler.submit("work", {"ms": 1}, depends_on=[parent])
        await scheduler.resume("all")
        for task in (*others, child):
            await task.result(timeout_s=30)
    trace = recorded(url)
    # All are there at once, as behind the pause.
    first_us = trace.jobs[0].arrival_us
    trace.jobs = [job._replace(arrival_us=first_us, before_us=0) for job in trace.jobs]
    assert dispatched(url).index(4) < dispatched(url).index(3)
    assert Replay(trace, Ordering(PROFILES["balanced"]), ReplaySettings(1)).run().order[0] == 4


@pytest.mark.slow
async def test_a_flipped_comparison_changes_the_live_order_and_that_of_the_replay(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, other = (f"sqlite:///{tmp_path / name}" for name in ("right.db", "flipped.db"))
    await record(url, "priority")
    trace = recorded(url)
    monkeypatch.setattr(Priority, "plain", flipped)
    assert list(Replay(trace, Ordering(Priority()), ReplaySettings(SLOTS)).run().order) != dispatched(url)
    await record(other, "priority")
    order = dispatched(other)
    assert list(Replay(recorded(other), Ordering(Priority()), ReplaySettings(SLOTS)).run().order) == order
    monkeypatch.undo()
    assert list(Replay(recorded(other), Ordering(Priority()), ReplaySettings(SLOTS)).run().order) != order


async def test_attempts_that_failed_and_the_pauses_after_them_are_replayed(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'run.db'}"
    scheduler = Scheduler(url, settings=Settings(lanes=(LaneSpec("default", SLOTS),)))
    rng = Random(9)

    async def fails(ms: float) -> None:
        await work(ms)
        if rng.random() < 1 / 4:
            raise RetryAfter(rng.random() / 50) if rng.random() < 1 / 2 else ValueError("again")

    scheduler.add_handler("fails", fails, max_attempts=30, backoff_max_s=0.03)
    await scheduler.start()
    await run(scheduler, [("fails", rng.random() * 8, {"priority": rng.choice((-60, 0, 60))}) for _ in range(120)])
    order = dispatched(url)
    trace = recorded(url)
    assert len(order) > len(trace.jobs) + 10
    assert list(Replay(trace, Ordering(), ReplaySettings(SLOTS)).run().order) == order


async def test_a_task_that_went_through_several_handlers_takes_as_long_as_all_of_them(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'run.db'}"
    scheduler = Scheduler(url, settings=Settings(lanes=(LaneSpec("default", 2),)))
    names = [f"stage {number}" for number in range(MAX_STAGES)]
    for name in names:
        scheduler.add_handler(name, slow if name == names[0] else quick)
    async with scheduler:
        tasks = [await scheduler.submit(names[0], {"n": n}, then=names[1:]) for n in range(4)]
        assert [await task.result(timeout_s=30) for task in tasks] == [0, 1, 2, 3]
        assert len(await tasks[0].history()) > HISTORY_KEPT
    jobs = recorded(url).jobs
    assert [job.handler for job in jobs] == names[-1:] * 4
    assert all(job.service_us >= SLOW_S * 1_000_000 for job in jobs)


async def test_what_was_cancelled_while_it_ran_held_its_slot_in_the_replay_too(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'run.db'}"
    async with Scheduler(url, lanes={"default": 1}) as scheduler:
        began = asyncio.Event()

        @scheduler.handler("long")
        async def long() -> None:
            began.set()
            await asyncio.sleep(60)

        scheduler.add_handler("quick", quick)
        task = await scheduler.submit("long")
        await began.wait()
        waits = await scheduler.submit("quick", {"n": 1})
        await task.cancel()
        after = await scheduler.submit("quick", {"n": 2}, depends_on=[waits])
        await after.result(timeout_s=30)
    trace = recorded(url)
    assert [job.handler for job in trace.jobs] == ["long", "quick", "quick"]
    assert list(Replay(trace, Ordering(), ReplaySettings(1)).run().order) == [0, 1, 2]
    assert PARENTS in trace.left_out


async def test_time_in_which_nothing_ran_is_no_run_time(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'run.db'}"
    async with Scheduler(url) as scheduler:
        began = asyncio.Event()

        @scheduler.handler("long")
        async def long() -> None:
            began.set()
            await asyncio.sleep(60)

        scheduler.add_handler("quick", quick)
        task = await scheduler.submit("long")
        await began.wait()
        await scheduler.pause(task.id)
        await (await scheduler.submit("quick", {"n": 1})).result(timeout_s=30)
        await task.cancel()
    assert [job.handler for job in recorded(url).jobs] == ["quick"]


async def test_callbacks_are_no_requests(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'run.db'}"
    with Receiver() as receiver:
        async with Scheduler(url, settings=Settings(callback_secret=SECRET, http_allow_private=True)) as scheduler:
            scheduler.add_handler("quick", quick)
            for n in range(3):
                await scheduler.submit("quick", {"n": n}, callback=receiver.url)
                await scheduler.result((await receiver.heard()).id, timeout_s=30)
    trace = recorded(url)
    assert [job.handler for job in trace.jobs] == ["quick"] * 3
    assert "callbacks (3), which run in their own lane" in trace.left_out


async def test_the_concurrency_key_of_a_handler_reaches_the_replay(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'run.db'}"
    async with Scheduler(url) as scheduler:
        scheduler.add_handler("slow", slow, concurrency_limit=4)
        free = [scheduler.submit("slow", {"n": n}, concurrency_key="free") for n in range(8)]
        own = [scheduler.submit("slow", {"n": n}, concurrency_key="own", concurrency_limit=2) for n in range(8)]
        # At once, so that they overlap however slow the disk is.
        for task in await asyncio.gather(*free, *own):
            await task.result(timeout_s=30)

    def together(*options: str) -> dict[str, int]:
        """The most that ran at a time under each key."""
        request = SimulateOptions(from_ledger=url, slots="16", limit=list(options))
        trace = recorded(url)
        run = Replay(trace, Ordering(), setting_of(request, trace)).run()
        assert KEYS_IN_CODE in trace.left_out
        most = {}
        for key in ("free", "own"):
            spans = [(run.start_us[at], run.end_us[at]) for at, job in enumerate(trace.jobs) if job.key == key]
            most[key] = max(sum(start <= at_us < end for start, end in spans) for at_us, _ in spans)
        return most

    assert together() == {"free": 1, "own": 2}
    assert together("key:free=4") == {"free": 4, "own": 2}
    assert together("key:*=3") == {"free": 3, "own": 2}
    assert together("key:free=9/s") == {"free": 1, "own": 2}


LIMITS = (
    Limit("handler:embed", {"tasks": 2}),
    Limit("tenant:*", {"tasks": 3}),
    Limit("tenant:acme", {"tasks": 2}),
    Limit("lane:default", {"memory_mb": 4000}),
)
OPTIONS: tuple[dict[str, Any], ...] = (
    {},
    {"lane": "gpu"},
    {"concurrency_key": "lock"},
    {"resources": {"memory_mb": 2500}},
    {"resources": {"memory_mb": 1000}},
)
LANES = {"default": 5, "gpu": 2}
ON_LANES = ("--slots", "5,gpu=2", "--lane", "embed=gpu")


async def record_under_limits(url: str) -> None:
    """Two lanes; handlers, tenants, keys and memory at their limits."""
    lanes = tuple(LaneSpec(name, slots) for name, slots in LANES.items())
    scheduler = Scheduler(url, settings=Settings(lanes=lanes, bounds=LIMITS))
    scheduler.add_handler("work", work)
    scheduler.add_handler("embed", work, lane="gpu")
    await scheduler.start()
    rng = Random(7)
    calls: list[Call] = []
    for _ in range(160):
        options: dict[str, Any] = {"priority": rng.choice((-60, 0, 3, 60)), "tenant": rng.choice(("acme", "b", "c"))}
        name = rng.choice(("work", "work", "embed"))
        calls.append((name, rng.random() * 8, options | (rng.choice(OPTIONS) if name == "work" else {})))
    await run(scheduler, calls)


def began(url: str) -> list[int]:
    """When each task was dispatched, by id."""
    with reading_of(url) as reads:
        views = [view.outcome for view in reads.task_list((), 0, 1000) if view.outcome is not None]
    return [max(at_us for state, at_us, _, _ in each.body.history if state == State.RUNNING) for each in views]


def replayed(url: str, *, limited: bool = True) -> list[int]:
    """The same of a replay on the same lanes, with the limits of the ledger or without."""
    with reading_of(url) as reads:
        trace = adjusted(ledger_trace(reads, url, LANES), TraceOptions())
    limits = tuple(trace.limits) if limited else ()
    setting = ReplaySettings(LANES["default"], lanes={"gpu": LANES["gpu"]}, homes={"embed": "gpu"}, limits=limits)
    return list(Replay(trace, trace.ordering or Ordering(), setting).run().start_us)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["sqlite", "postgres"])
async def test_a_run_under_limits_replays_to_the_same_microseconds(
    tmp_path: Path, kind: str, request: pytest.FixtureRequest
) -> None:
    file = f"sqlite:///{tmp_path / 'run.db'}"
    url = file if kind == "sqlite" else request.getfixturevalue("postgres").fresh()
    await record_under_limits(url)
    assert replayed(url) == began(url)
    assert replayed(url, limited=False) != began(url)


@pytest.mark.slow
async def test_limits_that_let_one_more_run_change_the_live_run_and_the_replay(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, other = (f"sqlite:///{tmp_path / name}" for name in ("right.db", "flipped.db"))
    await record_under_limits(url)
    most = Limiter.most
    monkeypatch.setattr(Limiter, "most", property(lambda gate: 1 + most.__get__(gate)))
    assert replayed(url) != began(url)
    await record_under_limits(other)
    assert replayed(other) == began(other)
    monkeypatch.undo()
    assert replayed(other) != began(other)


@pytest.mark.slow
async def test_a_recorded_run_is_replayed_under_other_limits(tmp_path: Path) -> None:
    url = f"sqlite:///{tmp_path / 'run.db'}"
    await record_under_limits(url)
    asked = ["simulate", "--from-ledger", url, "--policy", "recorded,fcfs", *ON_LANES]
    was, now = (
        json.loads(CliRunner().invoke(app, [*asked, "--json", *more]).stdout)
        for more in ((), ("--limit", "handler:embed=1"))
    )
    bounds = {each["on"]: each["running"] for each in now["limits"]}
    assert {each["on"] for each in was["limits"]} == set(bounds) == {each.on for each in LIMITS}
    assert (bounds["handler:embed"], bounds["tenant:*"]) == ({"tasks": 1}, {"tasks": 3})
    assert was["slots"] == sum(LANES.values())
    assert was["policies"][0]["classes"][0]["wait_s"]["mean"] < now["policies"][0]["classes"][0]["wait_s"]["mean"]
    told = CliRunner().invoke(app, asked)
    assert told.stderr.count("not replayed: lane and handler settings made in code") == 1
    assert was["left_out"]


@pytest.mark.slow
async def test_the_same_bytes_come_out_whatever_the_order_of_sets_is(tmp_path: Path) -> None:
    url, told = f"sqlite:///{tmp_path / 'run.db'}", set()
    await record_under_limits(url)
    for seed in ("1", "2"):
        report = tmp_path / f"{seed}.html"
        asked = [*ON_LANES, "--policy", "recorded,mlfq", "--fair-share", "--json", "--out", str(report)]
        done = subprocess.run(
            [sys.executable, "-m", "wsaios", "simulate", "--from-ledger", url, *asked],
            env={**os.environ, "PYTHONHASHSEED": seed},
            check=True,
            capture_output=True,
        )
        told.add((done.stdout, report.read_bytes()))
    assert len(told) == 1
