"""Decide when a batch with `finish_within_s` must stop waiting for its provider's batch API.

Its remaining rows are then sent as direct calls, at the full price. The stored fields call that *online*.

The deadline can still be missed if the provider doesn't confirm the cancellation, or rejects direct calls. A Gemini job
is cancelled early enough to send all its rows directly, since it may return none of them.
"""

from math import ceil
from typing import Final

import msgspec

from wsaios.kernel.batches.batch_definition import definition_of, handlers_of
from wsaios.kernel.costs.usage import TOKENS
from wsaios.kernel.models.cascade import cascade_of
from wsaios.kernel.tasks.limit import REQUESTS, TASKS
from wsaios.kernel.tasks.task import MODEL, Batch, Shard
from wsaios.scheduler.core.state.task_table import TaskTable

MARGIN: Final = 1.5
"""The factor by which sending the rows online may take longer than estimated."""
CANCELLING_US: Final = 900_000_000
"""The time allowed for the provider to cancel its batches. OpenAI states that this takes up to ten minutes.

At most a quarter of the batch's time limit is set aside for it.
"""
_ASSUMED_CALL_US: Final = 30_000_000
_ROWS_PER_PROBE: Final = 200
"""One row in this many is sent directly at the start; see `probe_rows`."""
_MAX_PROBES: Final = 8


class Pace(msgspec.Struct):
    """Measurements and decisions about sending a batch's rows online. They are stored with the batch.

    Attributes:
        call_us: By handler, how long an online call took.
        row_us: By handler, the time per row that its rate limits allow. It is stored because a server announces its
            rate limits only in its responses.
        online_for_s: The value of `finish_within_s` at which the batch switched to online calls; None if it has not
            switched.
        no_api: The later handlers whose servers have no batch API.
    """

    call_us: dict[str, int] = {}
    row_us: dict[str, int] = {}
    online_for_s: float | None = None
    no_api: list[str] = []


def pace_of(batch: Batch) -> Pace:
    """Return a copy of the `Pace` that is stored with a batch."""
    return msgspec.convert(batch.meta.get("provider_batch_pace", {}), Pace)


def store_pace(table: TaskTable, batch: Batch, pace: Pace) -> None:
    """Store a batch's `Pace`, if it has changed."""
    if pace != pace_of(batch):
        batch.meta["provider_batch_pace"] = msgspec.to_builtins(pace)
        table.touch_batch(batch)


def probe_rows(batch: Batch) -> int:
    """Return how many rows to send online at the start, to measure how long a call takes.

    They are at most 0.5 % of the rows, so they add at most 0.25 % of what the whole batch would cost online. They are
    not the probes of the glossary, which test a failing provider.
    """
    return min(batch.rows // _ROWS_PER_PROBE, _MAX_PROBES)


def switch_us(table: TaskTable, batch: Batch, limit_s: float, rows: int, row_tokens: float) -> int:
    """Return the latest time at which to cancel the provider's batches and still finish within `limit_s`.

    That leaves time to send `rows` rows of `row_tokens` tokens each online.

    A model call that has not been measured is assumed to take 30 s. This assumption alone never moves the switch into
    the first half of the time limit.
    """
    pace = pace_of(batch)
    limit_us = round(limit_s * 1e6)
    known_us = assumed_us = 0.0
    cascade = cascade_of(batch.meta)
    # Until its cascade has decided, a batch also calls its cheap model.
    cheap = None if cascade is None or cascade.phase == "decided" else definition_of(batch.meta).cheap_handler
    for handler in filter(None, (cheap, *handlers_of(batch))):
        rounds, rate_limited_us = _measure_handler(table, batch, pace, handler, rows, row_tokens)
        call_us = pace.call_us.get(handler, 0)
        known_us += max(rounds * call_us, rate_limited_us)
        assumed_us += 0 if call_us or not handler.startswith(MODEL) else rounds * _ASSUMED_CALL_US
    store_pace(table, batch, pace)
    # `known_us` is based on measurements, and `assumed_us` on `_ASSUMED_CALL_US`.
    needed_us = MARGIN * known_us + min(CANCELLING_US, limit_us / 4)
    needed_us = max(needed_us, min(needed_us + MARGIN * assumed_us, limit_us / 2))
    return batch.sealed_us + limit_us - round(needed_us)


def _measure_handler(
    table: TaskTable, batch: Batch, pace: Pace, handler: str, rows: int, row_tokens: float
) -> tuple[int, float]:
    """Update the handler's measurements in `pace`, and estimate what it takes to send `rows` rows online.

    Return the number of consecutive rounds of concurrent calls, and the time in µs that the rate limits require.
    """
    executor = table.executor
    spec = executor.handlers.get(handler)
    if spec is None or spec.lane not in executor.lanes:
        return 0, 0.0
    concurrent_calls = float(executor.slots.slots(spec.lane))
    row_us = 0.0
    for limiter in executor.slots.limiters.of(Shard(0, "", batch.tenant, handler, batch.id, ""), spec.lane):
        concurrent_calls = min(concurrent_calls, limiter.limit.running.get(TASKS, concurrent_calls))
        for unit, amount in ((REQUESTS, 1 / spec.batch_size), (TOKENS, row_tokens)):
            if (rate := limiter.limit.rates.get(unit)) is not None and rate.amount > 0:
                row_us = max(row_us, amount * rate.per_s * 1e6 / rate.amount)
    for stored_times, measured_us in ((pace.call_us, executor.run_us(handler)), (pace.row_us, round(row_us))):
        # A change of less than 10 % is not worth a write.
        if measured_us and abs(measured_us - stored_times.get(handler, 0)) * 10 > measured_us:
            stored_times[handler] = measured_us
    # `reserved_share` of the concurrent calls is kept free for the interactive class.
    rows_per_round = max(1.0, concurrent_calls * (1 - spec.reserved_share)) * spec.batch_size
    return ceil(rows / rows_per_round), rows * pace.row_us.get(handler, 0)
