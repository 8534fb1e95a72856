"""Measure the latency from ready to started under open-loop arrivals, while many handlers sleep."""

import asyncio
import time
from typing import Final

from benchmarks.harness.figures import MS, Values, percentile
from benchmarks.harness.loops import run
from benchmarks.harness.processes import Job
from wsaios import Scheduler

WARM_UP_S: Final = 1.0
SAMPLES: Final = 3_000


class Load:
    """An open-loop load of `rate` tasks per second that each sleep for `sleep_s`. Records due and start times."""

    def __init__(self, scheduler: Scheduler, rate: int, sleep_s: float) -> None:
        self._scheduler = scheduler
        self._rate = rate
        self._sleep_s = sleep_s
        self.ids: dict[int, str] = {}
        self.due_s: dict[int, float] = {}
        self.begun_s: dict[int, float] = {}
        self.begun_at_us: dict[int, int] = {}
        self.asleep = 0
        self._finished = asyncio.Event()
        self._left = 0

    async def sleeper(self, i: int) -> None:
        """Record the start time and sleep."""
        self.begun_at_us[i] = time.time_ns() // 1000
        self.begun_s[i] = time.perf_counter()
        self.asleep += 1
        await asyncio.sleep(self._sleep_s)
        self.asleep -= 1
        self._left -= 1
        if not self._left:
            self._finished.set()

    async def run(self, seconds: float) -> list[int]:
        """Submit for `seconds` and wait for the last task. Return the count of sleeping handlers at 0.1 s intervals."""
        begun, number, asleep = time.perf_counter(), 0, []
        # Drop finished submissions: keeping them would add garbage collection time to the measurement.
        submits: set[asyncio.Task[None]] = set()
        count = self._left = int(seconds * self._rate)
        while number < count:
            now = time.perf_counter()
            while number < count and begun + number / self._rate <= now:
                self.due_s[number] = begun + number / self._rate
                submit = asyncio.create_task(self._submit(number))
                submits.add(submit)
                submit.add_done_callback(submits.discard)
                number += 1
                if number % (self._rate // 10 or 1) == 0:
                    asleep.append(self.asleep)
            await asyncio.sleep(max(0.0, begun + number / self._rate - time.perf_counter()))
        await asyncio.gather(*submits)
        await self._finished.wait()
        return asleep

    async def _submit(self, number: int) -> None:
        task = await self._scheduler.submit("sleeper", {"i": number})
        self.ids[number] = task.id


def measure(job: Job) -> Values:
    """Submit `rate` tasks per second for `seconds` on `loop`, with a sleep time that keeps `asleep` of them running."""
    return run(_measured(job), job.string("loop"))


async def _measured(job: Job) -> Values:
    rate, asleep = job.number("rate"), job.number("asleep")
    async with Scheduler(job.ledger(), lanes={"default": 4 * asleep}) as scheduler:
        load = Load(scheduler, rate, asleep / rate)
        scheduler.add_handler("sleeper", load.sleeper)
        slept = await load.run(WARM_UP_S + job.number("seconds"))
        numbers = sorted(load.ids)[int(WARM_UP_S * rate) :]
        due_ms = [(load.begun_s[number] - load.due_s[number]) * MS for number in numbers]
        ready_ms = [
            await _since_ready_ms(scheduler, load, number) for number in numbers[:: len(numbers) // SAMPLES or 1]
        ]
    return {
        "p50_ms": [percentile(ready_ms, 50)],
        "p99_ms": [percentile(ready_ms, 99)],
        "due_p50_ms": [percentile(due_ms, 50)],
        "due_p99_ms": [percentile(due_ms, 99)],
        "asleep": [percentile([float(count) for count in slept[len(slept) // 4 :]], 50)],
    }


async def _since_ready_ms(scheduler: Scheduler, load: Load, number: int) -> float:
    """Return the time from the task's ``ready`` history entry to the first line of its handler."""
    history = await scheduler.history(load.ids[number])
    ready = next(change.at for change in history if change.to_state == "ready")
    return load.begun_at_us[number] / MS - ready.timestamp() * MS
