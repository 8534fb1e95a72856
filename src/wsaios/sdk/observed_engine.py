"""The engine of a worker, which counts its attempts and records its part of their traces."""

import time
from collections import Counter
from collections.abc import Awaitable, Sequence

from wsaios.engines.local.engine import LocalEngine
from wsaios.engines.remote.messages import ended_by
from wsaios.kernel.trace import parse_traceparent
from wsaios.ports.engine import Ended, OutcomeSink, Receipt, Report, Verdict, Work, WorkerLost
from wsaios.telemetry.traces.span import Attributes, Emit, Span


class ObservedEngine(LocalEngine):
    """A `LocalEngine` with telemetry. The time between an attempt's span and the one below it is the broker's.

    Attributes:
        verdicts: The finished attempts by `Verdict`.
        lost: The attempts that died with their process.
        emit: Takes the spans; None if tracing is off.
        attributes: Those of every span.
    """

    emit: Emit | None = None
    attributes: Attributes
    verdicts: Counter[int]
    lost = 0
    _open: dict[tuple[int, int], Span]

    def observe(self, emit: Emit | None, worker: str, lane: str) -> None:
        """Begin to observe. Call it before `start`."""
        self.emit, self.verdicts = emit, Counter()
        self.attributes = {"wsaios.worker.id": worker, "wsaios.lane": lane}

    async def start(self, sink: OutcomeSink) -> None:
        """Create the lanes."""

        def observed(reports: Sequence[Report]) -> Awaitable[None]:
            self._finished(reports)
            return sink(reports)

        await super().start(observed)
        self._open = {}

    async def submit(self, batch: Sequence[Work]) -> Sequence[Receipt]:
        """Accept work, and run each sampled attempt in a span of this worker."""
        for work in batch if self.emit is not None else ():
            for attempt in work.attempts:
                if (parent := parse_traceparent(attempt.traceparent)) is not None and parent.sampled:
                    own = parent.child(f"worker {attempt.task} {attempt.fence}")
                    attempt.traceparent = own.traceparent
                    span = Span(f"process {work.handler}", own, parent, _now_us(), 0, self.attributes, None, "CONSUMER")
                    self._open.setdefault((attempt.task, attempt.fence), span)
        receipts = await super().submit(batch)
        for work, receipt in zip(batch, receipts, strict=True) if self._open else ():
            for attempt in work.attempts if receipt == Receipt.REJECTED else ():
                self._open.pop((attempt.task, attempt.fence), None)
        return receipts

    def _finished(self, reports: Sequence[Report]) -> None:
        for report in reports:
            error = None
            if isinstance(report, Ended):
                self.verdicts[report.verdict] += 1
                error = report.failure.kind if report.failure and report.verdict != Verdict.CANCELLED else None
            elif isinstance(report, WorkerLost):
                self.lost += len(ended_by(report))
                error = "WorkerLost"
            for key in ended_by(report) if self._open else ():
                if (span := self._open.pop(key, None)) is not None and self.emit is not None:
                    span.end_us, span.error = _now_us(), error
                    self.emit(span)


def _now_us() -> int:
    return time.time_ns() // 1000
