"""Measure single requests to all-MiniLM-L6-v2 from concurrent callers, with or without dynamic batching."""

import asyncio
import time
from itertools import cycle, islice, product
from typing import Final

from benchmarks.harness.figures import MS, Values, percentile
from benchmarks.harness.loops import run
from benchmarks.harness.processes import Job
from wsaios import Scheduler
from wsaios.inference.models import resolve
from wsaios.inference.weights import MINILM, minilm_folder
from wsaios.kernel.batches.batch_definition import label_schema

_ITEMS: Final = ("card", "new laptop", "order from last week", "second replacement for the broken kettle")
_FAULTS: Final = ("is late.", "has not arrived yet.", "was charged twice, and nobody has answered my emails about it.")
TEXTS: Final = tuple(f"My {item} {fault}" for item, fault in product(_ITEMS, _FAULTS))
LABELS: Final = ("billing", "delivery", "login")
Case = tuple[dict[str, object], object]
"""A request and its right result."""


def label_request(text: str) -> dict[str, object]:
    """Return the arguments that ask the model for one of `LABELS`."""
    return {"text": text, "schema": label_schema(dict.fromkeys(LABELS, ""))}


def measure(job: Job) -> Values:
    """Time `n` requests of one sentence each from `callers` callers, in calls of at most `batch_size` rows.

    A partial batch waits for more rows for the default 10 ms. With `labels`, each request asks for a label in place of
    a vector. Excludes loading.
    """
    minilm_folder(pull=True)
    return run(_measured(job), "uvloop")


async def _measured(job: Job) -> Values:
    model, n, callers = resolve(MINILM), job.number("n"), job.number("callers")
    requests = [label_request(text) if job.number("labels") else {"text": text} for text in TEXTS]
    cases = list(zip(requests, model.function(requests), strict=True))
    sizes: list[int] = []

    def embed(rows: list[dict[str, object]]) -> list[object]:
        sizes.append(len(rows))
        return model.function(rows)

    async with Scheduler(job.ledger()) as scheduler:
        scheduler.add_handler("embed", embed, lane=model.lane, batch_size=job.number("batch_size"))
        await _latencies_ms(scheduler, cases, callers, callers)
        sizes.clear()
        begun_cpu_s = time.process_time()
        begun = time.perf_counter()
        times_ms = await _latencies_ms(scheduler, cases, callers, n)
        wall_s = time.perf_counter() - begun
        cpu_s = time.process_time() - begun_cpu_s
    return {
        "per_s": [n / wall_s],
        "p50_ms": [percentile(times_ms, 50)],
        "cpu_ms": [cpu_s / n * MS],
        "rows": [n / len(sizes)],
    }


async def _latencies_ms(scheduler: Scheduler, cases: list[Case], callers: int, n: int) -> list[float]:
    """Return each request's time from submit to result. A caller has one request in flight at a time."""
    waiting = islice(cycle(cases), n)
    times_ms = []

    async def caller() -> None:
        for request, expected in waiting:
            begun = time.perf_counter()
            task = await scheduler.submit("embed", request)
            result = await task.result()
            times_ms.append((time.perf_counter() - begun) * MS)
            if result != expected:
                raise AssertionError(f"the result for {request['text']!r} differs from that of a direct call")

    await asyncio.gather(*(caller() for _ in range(callers)))
    return times_ms
