"""What `why` says of calls that rest, of slots that are kept, and of when a task will start."""

import asyncio
import subprocess
import sys
import threading
import time
from typing import Any

import pytest

from tests.forking import forked
from tests.integration.sdk.embedded.conftest import QUICK, Gate, Long, narrow, quick
from tests.polling import eventually
from wsaios import LaneSpec, Scheduler
from wsaios.kernel.errors import TaskFailed


async def command(*arguments: str) -> str:
    """What the command line prints."""
    line = [sys.executable, "-m", "wsaios", *arguments]
    done = await asyncio.to_thread(forked.run, line, stdout=subprocess.PIPE, text=True, check=True)
    return done.stdout


async def test_why_shows_a_suspended_call_and_its_queue_position(url: str) -> None:
    scheduler, gate, calls = narrow(url, policy=QUICK), Gate(), [Long(), Long()]
    for place, call in enumerate(calls):
        scheduler.add_handler(f"long-{place}", call)
    scheduler.add_handler("gate", gate)
    scheduler.add_handler("quick", quick)
    async with scheduler:
        tasks = [await scheduler.submit(f"long-{place}") for place in range(2)]
        await asyncio.gather(*(call.began.wait() for call in calls))
        holds = await scheduler.submit("gate", {"name": 1})
        await gate.seen(1)
        found = sorted([await task.why() for task in tasks], key=lambda why: why.ahead or 0)
        assert [(why.state, why.waits_for, why.ahead, why.starts_in_s) for why in found] == [
            ("running", "slot", 0, None),
            ("running", "order", 1, None),
        ]
        assert {why.detail for why in found} == {
            "attempt 1 is suspended at a checkpoint, waiting to resume in lane 'default'"
        }
        began = {task.id: (await task.history())[-1].at for task in tasks}
        assert all(why.since > began[why.id] for why in found)

        # What has not used up any time goes first.
        better = await scheduler.submit("quick", {"number": 1})
        assert sorted([(await task.why()).ahead or 0 for task in tasks]) == [1, 2]
        assert (await better.why()).ahead == 0
        said = await command("task", "why", found[1].id, "--ledger", url)
        assert said.startswith(f"{found[1].id} is running: {found[1].detail} (since ")
        assert said.rstrip().endswith("; 2 ahead of it")

        gate.open()
        await holds.result(timeout_s=10)
        for call in calls:
            call.over = True
        await asyncio.gather(*(task.result(timeout_s=10) for task in (better, *tasks)))


async def test_a_suspended_call_resumes_before_lower_priority_work(url: str) -> None:
    scheduler, gate, long = narrow(url), Gate(), Long()
    scheduler.add_handler("long", long, preemptible=True)
    scheduler.add_handler("gate", gate)
    scheduler.add_handler("quick", quick)
    async with scheduler:
        bulk = await scheduler.submit("long", priority=-60)
        await long.began.wait()
        assert str(await bulk.why()).startswith(f"{bulk.id} is running: attempt 1 is in progress (since ")
        urgent = await scheduler.submit("gate", {"name": 1}, priority=60)
        await gate.seen(1)
        later = await scheduler.submit("quick", {"number": 1}, priority=-60)
        why = await later.why()
        assert (why.waits_for, why.ahead, why.detail) == ("order", 1, "waits for its turn in lane 'default'")
        gate.open()
        await urgent.result(timeout_s=10)
        pieces = long.pieces
        await eventually(lambda: long.pieces > pieces)
        why = await later.why()
        assert (why.waits_for, why.ahead) == ("slot", 0)
        assert (await bulk.why()).detail == "attempt 1 is in progress"
        long.over = True
        await asyncio.gather(bulk.result(timeout_s=10), later.result(timeout_s=10))


async def test_slots_reserved_for_higher_classes_are_named_when_they_are_the_reason(url: str) -> None:
    lane = LaneSpec("default", 4, reserved={"interactive": 1, "default": 1})
    scheduler, gate = Scheduler(url, lanes={"default": lane}, grace_s=2), Gate()
    scheduler.add_handler("gate", gate)

    async def come(name: str, **options: Any) -> Any:
        return await scheduler.submit("gate", {"name": name}, **options)

    async with scheduler:
        for _ in range(2):
            await come("bulk", priority=-60)
        await gate.seen(2)
        bulk = [await come("bulk", priority=-60) for _ in range(2)]
        assert (await bulk[0].why()).detail == (
            "2 of 4 slots of lane 'default' are in use, 2 are reserved for default and interactive work"
        )
        why = await bulk[1].why()
        assert (why.waits_for, why.ahead) == ("order", 1)
        assert why.detail == (
            "waits for its turn in lane 'default', where 2 free slots are reserved for default and interactive work"
        )

        await come("default")
        await gate.seen(3)
        default = await come("default")
        assert (await default.why()).detail == (
            "3 of 4 slots of lane 'default' are in use, 1 is reserved for interactive work"
        )
        await come("interactive", priority=60)
        await gate.seen(4)
        assert (await default.why()).detail == "4 of 4 slots of lane 'default' are in use"
        gate.open()
        await asyncio.gather(*(task.result(timeout_s=10) for task in (*bulk, default)))


@pytest.mark.slow
async def test_why_says_whether_a_deadline_will_be_met_and_whether_it_was(url: str) -> None:
    scheduler, gate = narrow(url), Gate()
    scheduler.add_handler("gate", gate)
    may_end = asyncio.Event()

    @scheduler.handler("nap")
    async def nap() -> None:
        await asyncio.sleep(0.2)
        await may_end.wait()

    async with scheduler:
        unknown = await scheduler.submit("nap", deadline=time.time() + 60)
        assert (await unknown.why()).in_time is None
        may_end.set()
        await unknown.result(timeout_s=10)
        assert (await unknown.why()).in_time is True

        holds = await scheduler.submit("gate", {"name": 1})
        await gate.seen(1)
        near, far, past = [
            await scheduler.submit("nap", deadline=time.time() + seconds) for seconds in (0.1, 3600.0, -1.0)
        ]
        later = await scheduler.submit("nap", delay_s=60, deadline=time.time() + 30)
        said = [await task.why() for task in (near, far, past, later, holds)]
        assert [why.in_time for why in said] == [False, True, False, False, None]
        assert said[0].deadline is not None
        assert said[4].deadline is None
        assert str(said[0]).endswith(f"; its deadline of {said[0].deadline:%H:%M:%S} UTC will likely be missed")
        assert "UTC will likely be met" in await command("task", "why", far.id, "--ledger", url)

        gate.open()
        for task in (near, far, past):
            await task.result(timeout_s=10)
        assert [(await task.why()).in_time for task in (near, far, past)] == [False, True, False]
        assert str(await near.why()).endswith("UTC was missed")


async def test_the_start_estimate_accounts_for_micro_batches(url: str) -> None:
    scheduler, gate = narrow(url), Gate()
    scheduler.add_handler("gate", gate)

    @scheduler.handler("embed", batch_size=32, max_wait_s=3600)
    async def embed(rows: list[object]) -> list[object]:
        return rows

    async with scheduler:
        await (await scheduler.submit_many("embed", [{}] * 32)).wait(timeout_s=60)
        fills = await (await scheduler.submit("embed", deadline=time.time() + 1800)).why()
        assert (fills.starts_in_s or 0) > 3500
        assert fills.in_time is False

        holds = await scheduler.submit("gate", {"name": 1})
        await gate.seen(1)
        rows = await scheduler.submit_many("embed", [{}] * 320)
        first, last = await rows[0].why(), await rows[319].why()
        assert last.ahead == (first.ahead or 0) + 319
        gate.open()
        await holds.result(timeout_s=10)
        await scheduler.cancel_all()


async def test_a_lane_whose_threads_all_timed_out_names_their_tasks(url: str) -> None:
    over = threading.Event()
    scheduler = Scheduler(url, lanes={"thread": 1})
    scheduler.add_handler("hang", lambda: over.wait(20), timeout_s=0.05, max_attempts=1)
    for name in ("free", "fresh"):
        scheduler.add_handler(name, lambda: "free")
    async with scheduler:
        assert await (await scheduler.submit("free")).result(timeout_s=10) == "free"
        # The slot of the first one is served by another thread.
        for _ in range(2):
            hanging = await scheduler.submit("hang")
            with pytest.raises(TaskFailed):
                await hanging.result(timeout_s=10)
        # Of what is known as short some are taken beyond the slots, until it is seen that no call ends.
        waits = [await scheduler.submit("fresh") for _ in range(2)]
        first, second = [await task.why() for task in waits]
        late = f"calls that outlived their attempts: {hanging.id}"
        assert first.detail == f"1 of 1 slots of lane 'thread' are in use, 1 of them by {late}"
        assert second.detail.endswith(f"where calls that outlived their attempts hold all slots: {hanging.id}")
        assert (first.starts_in_s, second.starts_in_s) == (None, None)
        over.set()
        assert [await task.result(timeout_s=10) for task in waits] == ["free"] * 2
