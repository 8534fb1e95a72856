"""Measure what one leader carries: its CPU time and its rate with many simulated workers on Redis."""

import asyncio
import random
import subprocess
import sys
import time
from pathlib import Path
from typing import Final

import wsaios
from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from benchmarks.workloads.simulated_workers import HANDLER, LANE
from tests.servers.redis import served_redis
from wsaios.config.sections.lanes import RemoteLane

_US: Final = 1_000_000


def measure(job: Job) -> Values:
    """Run `n` tasks of 0.5 to 1.5 s on `workers` workers of `slots` slots, and check every result."""
    with served_redis(Path(job.folder)) as redis:
        Path(job.folder, "wsaios.toml").write_text(f'[lanes.{LANE}]\nengine = "celery"\nbroker = "{redis.url}"\n')
        sizes = job.string("workers"), job.string("slots")
        with subprocess.Popen(
            [sys.executable, "-m", "benchmarks.workloads.simulated_workers", redis.url, *sizes]
        ) as workers:
            try:
                return asyncio.run(_lead(job))
            finally:
                workers.kill()


async def _lead(job: Job) -> Values:
    n, durations = job.number("n"), random.Random(1)
    async with wsaios.Scheduler(job.ledger(), config=Path(job.folder, "wsaios.toml")) as scheduler:
        async with asyncio.timeout(120):
            while len((await scheduler.workers()).items) < job.number("workers"):  # noqa: ASYNC110
                await asyncio.sleep(0.5)
        interval_s, cpu_s = RemoteLane(engine="celery").heartbeat_s, time.process_time()
        await asyncio.sleep(interval_s)
        idle = (time.process_time() - cpu_s) / interval_s

        # Unequal durations keep a worker's calls from sharing messages, as in real use.
        rows = [{"i": i, "seconds": durations.uniform(0.5, 1.5)} for i in range(n)]
        begun_s, cpu_s = time.perf_counter(), time.process_time()
        batch = await scheduler.submit_many(HANDLER, rows)
        await batch.wait()
        wall_s, cpu_s = time.perf_counter() - begun_s, time.process_time() - cpu_s
        assert await asyncio.gather(*(task.result() for task in batch)) == list(range(n))
        assert len((await scheduler.workers()).items) == job.number("workers"), "a worker was lost"
    return {"per_s": [n / wall_s], "cpu_us": [cpu_s / n * _US], "idle_percent": [100 * idle]}
