"""Raise the number of callers of `wsaios serve` in stages, while a probe connects anew and asks for ``/healthz``."""

import asyncio
import os
import resource
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection
from typing import Final

from benchmarks.harness.cpu_time import tree
from benchmarks.harness.figures import MIB, Values, percentile
from benchmarks.harness.loops import run
from benchmarks.harness.machine import memory_bytes
from benchmarks.harness.processes import Job
from benchmarks.measures.service import HANDLER, TASK, http_request, read_answer, served, submitter_key, wait_for_tasks

_STAGES: Final = 10
_PROBE_EVERY_S: Final = 0.2
_PROBE_TIMEOUT_S: Final = 120
_SPARE_FILES: Final = 500


def measure(job: Job) -> Values:
    """Add a tenth of the `callers` every `stage_ms`, and keep all for five more stages. None pauses between its tasks.

    Raises:
        AssertionError: a request failed, an acknowledged task was lost, or a probe took `probe_limit_s`.
    """
    callers = job.number("callers")
    _allow_open_files(callers + _SPARE_FILES)
    earlier_pids = set(tree(os.getpid()))
    ended = threading.Event()
    with served(job, "--handler", HANDLER) as admin, ThreadPoolExecutor(1) as pool:
        leader_pid = next(pid for pid in tree(os.getpid()) if pid not in earlier_pids)
        port = admin.base_url.port or 0
        request = http_request("POST /api/v1/tasks", submitter_key(admin), TASK)
        # In a thread, so that the callers' own event loop does not delay it.
        probing = pool.submit(_probe_until, port, ended)
        begun_s = time.perf_counter()
        try:
            latencies_s = run(_ramp(port, request, callers, job.number("stage_ms") / 1e3), "uvloop")
        finally:
            ended.set()
        taken_s = time.perf_counter() - begun_s
        wait_for_tasks(admin, len(latencies_s))
        peak_mib = memory_bytes("VmHWM", leader_pid) / MIB
    values = {
        "p99_ms": [percentile(latencies_s, 99) * 1e3],
        "per_s": [len(latencies_s) / taken_s],
        "probe_ms": [probing.result() * 1e3],
        "peak_mib": [peak_mib],
    }
    if probing.result() >= job.number("probe_limit_s"):
        raise AssertionError(f"a probe of /healthz took too long: {values}")
    return values


def _allow_open_files(count: int) -> None:
    """Raise the limit of this process, and thereby that of the service which it starts."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard != resource.RLIM_INFINITY and hard < count:
        raise AssertionError(f"the ramp needs {count} open files, but `ulimit -Hn` allows {hard}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, count), hard))


def _probe_until(port: int, ended: threading.Event) -> float:
    """Return the seconds that the slowest probe took."""
    slowest_s = 0.0
    while not ended.wait(_PROBE_EVERY_S):
        begun_s = time.perf_counter()
        with closing(HTTPConnection("127.0.0.1", port, timeout=_PROBE_TIMEOUT_S)) as connection:
            connection.request("GET", "/healthz")
            if (status := connection.getresponse().status) != HTTPStatus.OK:
                raise AssertionError(f"/healthz answered {status}")
        slowest_s = max(slowest_s, time.perf_counter() - begun_s)
    return slowest_s


async def _ramp(port: int, request: bytes, callers: int, stage_s: float) -> list[float]:
    """Return the latency of each submission. A caller's first includes connecting."""
    latencies_s: list[float] = []
    ended = asyncio.Event()

    async def call() -> None:
        begun_s = time.perf_counter()
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        with closing(writer):
            while True:
                writer.write(request)
                await read_answer(reader, b"201")
                latencies_s.append(time.perf_counter() - begun_s)
                if ended.is_set():
                    return
                begun_s = time.perf_counter()

    async with asyncio.TaskGroup() as group:
        for _ in range(_STAGES):
            for _ in range(callers // _STAGES):
                group.create_task(call())
            await asyncio.sleep(stage_s)
        await asyncio.sleep(5 * stage_s)
        ended.set()
    return latencies_s
