"""What a load test measures, and its report. Times are seconds since the start of the test."""

import math
from array import array
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Sequence
from datetime import datetime
from typing import Final

import msgspec

from wsaios.monitoring.loadtest.target import OWN_FAULTS

_LATE_S: Final = 0.1
"""The generator has not kept up if more than 1 % of a step's requests left later than this."""


class Step(msgspec.Struct, frozen=True):
    """A period with a fixed number of `users`, or else a fixed `rate` of requests a second."""

    seconds: float
    users: int | None = None
    rate: float | None = None


class StepReport(msgspec.Struct, frozen=True):
    """The figures of one step. Latencies and errors are those of the requests that were due in it.

    Attributes:
        rate: The requests that succeeded during the step, per second.
        p50_ms: Of the requests that succeeded, from the time at which they were due; None if there were none.
        backlog: The largest number of queued tasks seen; None if the server did not say.
        send_delay_p99_ms: How late the generator sent requests.
        kept_up: Whether the generator sent its requests on time.
    """

    users: int | None
    target_rate: float | None
    start_s: float
    seconds: float
    requests: int
    rate: float
    p50_ms: float | None
    p99_ms: float | None
    errors: dict[str, int]
    backlog: int | None
    send_delay_p99_ms: float | None
    kept_up: bool


class Second(msgspec.Struct, frozen=True):
    """The requests that ended in one second."""

    at_s: int
    succeeded: int
    errors: int
    p99_ms: float | None


class Reading(msgspec.Struct, frozen=True):
    """The server's queued and running tasks at one time."""

    at_s: float
    backlog: int
    running: int


class Event(msgspec.Struct, frozen=True):
    """An alert that fired or resolved, or an action of the server."""

    at_s: float
    kind: str
    text: str


class Report(msgspec.Struct, frozen=True):
    """The result of a load test. `notes` say what limits its worth."""

    url: str
    started_at: datetime
    steps: list[StepReport]
    timeline: list[Second]
    readings: list[Reading]
    events: list[Event]
    notes: list[str]
    interrupted: bool


class _Bucket:
    def __init__(self) -> None:
        self.latencies_s = array("f")
        self.delays_s = array("f")
        self.errors: Counter[str] = Counter()
        self.ended_in_time = 0


class Tally:
    """Collects the outcomes of requests, in 12 bytes each."""

    def __init__(self, steps: Sequence[Step]) -> None:
        self._steps = steps
        self._starts_s = [sum(step.seconds for step in steps[:index]) for index in range(len(steps) + 1)]
        self._by_step = [_Bucket() for _ in range(len(steps) + 1)]
        self._by_second: dict[int, _Bucket] = defaultdict(_Bucket)

    @property
    def end_s(self) -> float:
        """When the last step ends."""
        return self._starts_s[-1]

    def sent(self, due_s: float, sent_s: float) -> None:
        """Record that a request left."""
        self._step_at(due_s).delays_s.append(max(0.0, sent_s - due_s))

    def ended(self, due_s: float, ended_s: float, error: str | None) -> None:
        """Record the outcome of a request."""
        for bucket in (self._step_at(due_s), self._by_second[int(ended_s)]):
            if error is None:
                bucket.latencies_s.append(max(0.0, ended_s - due_s))
            else:
                bucket.errors[error] += 1
        self._step_at(ended_s).ended_in_time += error is None

    def steps(self, readings: Sequence[Reading], now_s: float) -> list[StepReport]:
        """Report on the steps that began before `now_s`."""
        reports = []
        for step, start_s, bucket in zip(self._steps, self._starts_s, self._by_step, strict=False):
            seconds = min(step.seconds, now_s - start_s)
            if seconds <= 0:
                break
            delay_ms = _percentile_ms(bucket.delays_s, 0.99)
            exhausted = any(cause in OWN_FAULTS for cause in bucket.errors)
            reports.append(
                StepReport(
                    users=step.users,
                    target_rate=step.rate,
                    start_s=start_s,
                    seconds=seconds,
                    requests=len(bucket.delays_s),
                    rate=bucket.ended_in_time / seconds,
                    p50_ms=_percentile_ms(bucket.latencies_s, 0.5),
                    p99_ms=_percentile_ms(bucket.latencies_s, 0.99),
                    errors=dict(bucket.errors.most_common()),
                    backlog=max((r.backlog for r in readings if 0 <= r.at_s - start_s <= seconds), default=None),
                    send_delay_p99_ms=delay_ms,
                    kept_up=not exhausted and (delay_ms or 0) <= _LATE_S * 1000,
                )
            )
        return reports

    def timeline(self, now_s: float) -> list[Second]:
        """Report on every second up to `now_s`."""
        buckets = [self._by_second[second] for second in range(math.ceil(now_s))]
        return [
            Second(second, len(bucket.latencies_s), bucket.errors.total(), _percentile_ms(bucket.latencies_s, 0.99))
            for second, bucket in enumerate(buckets)
        ]

    def _step_at(self, at_s: float) -> _Bucket:
        return self._by_step[bisect_right(self._starts_s, at_s) - 1]


def _percentile_ms(values_s: Sequence[float], share: float) -> float | None:
    """Return the nearest-rank percentile."""
    return round(sorted(values_s)[math.ceil(share * len(values_s)) - 1] * 1000, 2) if values_s else None
