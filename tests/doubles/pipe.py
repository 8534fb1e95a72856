"""The unreliable channel that carries reports from simulated workers to the scheduler."""

from heapq import heapify, heappop, heappush
from itertools import count
from typing import Final

from tests.doubles.faults import Fault, FaultInjector
from wsaios.kernel.ports.engine import Ended, Report, Returned, Verdict, WorkerLost

STALE_RESULT: Final = b'"stale"'
"""The result of an outcome reported under an earlier fence. It must never appear in a ledger."""

_LATE_US: Final = (1, 500_000)


class FaultyChannel:
    """Carries reports, and loses, duplicates, delays and reorders them as the fault injector decides."""

    def __init__(self, injector: FaultInjector) -> None:
        self._injector = injector
        self._number = count()
        self._in_flight: list[tuple[int, int, bool, Report]] = []
        self._withheld: list[Report] = []
        self._over: dict[int, list[int]] = {}

    def send(self, report: Report, now_us: int) -> None:
        """Send a report at `now_us`."""
        if isinstance(report, (Ended, Returned)):
            if isinstance(report, Ended):
                self._send_stale(report, now_us)
            self._over.setdefault(report.task, []).append(report.fence)
        elif isinstance(report, WorkerLost):
            for ref in report.held:
                self._over.setdefault(ref.task, []).append(ref.fence)
        if self._injector.roll(Fault.LOSE_REPORT):
            self._withheld.append(report)
            return
        due_us = now_us + (self._injector.span_us(*_LATE_US) if self._injector.roll(Fault.DELAY) else 0)
        self._push(due_us, report, genuine=True)
        if self._injector.roll(Fault.DUPLICATE):
            self._push(due_us + self._injector.span_us(*_LATE_US), report, genuine=False)

    def receive(self, now_us: int) -> list[Report]:
        """Return the reports that have arrived by `now_us`."""
        reports: list[Report] = []
        while self._in_flight and self._in_flight[0][0] <= now_us:
            reports.append(heappop(self._in_flight)[3])
        if len(reports) > 1 and self._injector.roll(Fault.REORDER):
            self._injector.rng.shuffle(reports)
        return reports

    def next_us(self) -> int | None:
        """Return when the next report arrives, or None if none is in flight."""
        return self._in_flight[0][0] if self._in_flight else None

    def calm(self, now_us: int) -> None:
        """Release the withheld reports, and drop the duplicate and stale reports that are in flight."""
        self._in_flight = [entry for entry in self._in_flight if entry[2]]
        heapify(self._in_flight)
        withheld, self._withheld = self._withheld, []
        for report in withheld:
            self._push(now_us, report, genuine=True)

    @property
    def empty(self) -> bool:
        """Whether no report is in flight or withheld."""
        return not self._in_flight and not self._withheld

    def _send_stale(self, report: Ended, now_us: int) -> None:
        # Use only attempts that their worker has finished: a stale outcome for a running attempt would free a slot that
        # is still in use.
        older = [fence for fence in self._over.get(report.task, ()) if fence < report.fence]
        if older and self._injector.roll(Fault.STALE):
            fence = self._injector.rng.choice(older)
            stale = Ended(report.task, fence, Verdict.SUCCEEDED, STALE_RESULT)
            self._push(now_us + self._injector.span_us(*_LATE_US), stale, genuine=False)

    def _push(self, due_us: int, report: Report, *, genuine: bool) -> None:
        heappush(self._in_flight, (due_us, next(self._number), genuine, report))
