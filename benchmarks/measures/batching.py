"""Measure requests for labels to all-MiniLM-L6-v2 from concurrent callers, with or without dynamic batching."""

import asyncio
import time
from itertools import product
from typing import Final

from benchmarks.harness.figures import MS, Values, percentile
from benchmarks.harness.loops import run
from benchmarks.harness.processes import Job
from wsaios import Scheduler
from wsaios.inference.models import resolve
from wsaios.inference.weights import MINILM, minilm_folder
from wsaios.kernel.batch_definition import label_schema

_ITEMS: Final = ("card", "new laptop", "order from last week", "second replacement for the broken kettle")
_FAULTS: Final = ("is late.", "has not arrived yet.", "was charged twice, and nobody has answered my emails about it.")
TEXTS: Final = tuple(f"My {item} {fault}" for item, fault in product(_ITEMS, _FAULTS))
LABELS: Final = ("billing", "delivery", "login")


def label_request(text: str) -> dict[str, object]:
    """Return the arguments that ask the model for one of `LABELS`."""
    return {"text": text, "schema": label_schema(dict.fromkeys(LABELS, ""))}


def measure(job: Job) -> Values:
    """Time `n` requests of one sentence each from `callers` callers, in calls of at most `batch_size` rows.

    A partial batch waits for more rows for the default 10 ms. Excludes loading.
    """
    minilm_folder(pull=True)
    return run(_measured(job), "uvloop")


async def _measured(job: Job) -> Values:
    model, n, callers = resolve(MINILM), job.number("n"), job.number("callers")
    labels = model.function(list(map(label_request, TEXTS)))
    sizes: list[int] = []

    def label(rows: list[dict[str, object]]) -> list[str]:
        sizes.append(len(rows))
        return model.function(rows)

    async with Scheduler(job.ledger()) as scheduler:
        scheduler.add_handler("label", label, lane=model.lane, batch_size=job.number("batch_size"))
        await _latencies_ms(scheduler, labels, callers, callers)
        sizes.clear()
        begun_cpu_s = time.process_time()
        begun = time.perf_counter()
        times_ms = await _latencies_ms(scheduler, labels, callers, n)
        wall_s = time.perf_counter() - begun
        cpu_s = time.process_time() - begun_cpu_s
    return {
        "per_s": [n / wall_s],
        "p50_ms": [percentile(times_ms, 50)],
        "cpu_ms": [cpu_s / n * MS],
        "rows": [n / len(sizes)],
    }


async def _latencies_ms(scheduler: Scheduler, labels: list[str], callers: int, n: int) -> list[float]:
    """Return each request's time from submit to result. A caller has one request in flight at a time."""
    numbers = (number % len(TEXTS) for number in range(n))
    times_ms = []

    async def caller() -> None:
        for number in numbers:
            begun = time.perf_counter()
            task = await scheduler.submit("label", label_request(TEXTS[number]))
            label = await task.result()
            times_ms.append((time.perf_counter() - begun) * MS)
            if label != labels[number]:
                raise AssertionError(f"the label of {TEXTS[number]!r} differs from that of a direct call")

    await asyncio.gather(*(caller() for _ in range(callers)))
    return times_ms
