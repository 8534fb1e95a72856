"""Events that came in and were not stepped for yet, in order."""

from collections.abc import Callable, Iterable
from itertools import takewhile
from typing import Final

from wsaios.ports.engine import Ended, Report
from wsaios.ports.events import AdmitTasks, Event, Reported, Submit
from wsaios.scheduler.runtime.commit_pipeline import PendingCommit, reports_in

_SPLIT: Final = 64
_CROWD: Final = 256
_FEW: Final = 16


class Inbox:
    """What the next step takes, and how much it is."""

    def __init__(self) -> None:
        self._events: list[Event] = []
        self._rows = 0
        self._size_bytes = 0

    def __bool__(self) -> bool:
        return bool(self._events)

    def post(self, event: Event, rows: int, size_bytes: int) -> None:
        """Put one behind the others; rows and bytes are those that it brings to the ledger."""
        self._events.append(event)
        self._rows += rows
        self._size_bytes += size_bytes

    def put_first(self, events: Iterable[Event]) -> None:
        """Put some before the others."""
        self._events[:0] = events

    def few(self) -> bool:
        """Whether so little came in that a step for each of it would cost more than it saves."""
        events = self._events
        if len(events) >= _FEW or self._rows >= _FEW:
            return False
        return sum(len(event.reports) for event in events if type(event) is Reported) < _FEW

    def reports(self) -> list[Report]:
        """All reports in it."""
        return reports_in(self._events)

    def take(self) -> list[Event]:
        """All of it."""
        events, self._events = self._events, []
        return events

    def take_some(self, pending: PendingCommit, running: int, backlog: Callable[[], bool]) -> list[Event]:
        """All of it; but when nearly everything that ran is over at once and more waits for its slots, only half.

        Then that half is committed, and the next tasks run, while the other half is stepped; otherwise handlers and
        ledger would take turns for ever. So would a crowd of callers who each submit again when they have their result:
        of very many ends it is half in any case. `running` is how many attempts were running.

        It ends where the `pending` that it is for has no more room for results.
        """
        events = self.take()
        reports = reports_in(events)
        room = len(reports)
        if room >= _SPLIT and room * 4 >= running * 3 and (room >= _CROWD or backlog()):
            room //= 2
        room = _board(pending, reports[:room])
        if room == len(reports):
            return events
        now: list[Event] = []
        for place, event in enumerate(events):
            if type(event) is not Reported:
                now.append(event)
                continue
            if len(event.reports) > room:
                if room:
                    now.append(Reported(None, event.reports[:room]))
                self._events = [Reported(event.token, event.reports[room:]), *events[place + 1 :]]
                return now if pending.room_bytes > 0 else now + self._submissions()
            room -= len(event.reports)
            now.append(event)
        return now

    def _submissions(self) -> list[Event]:
        """Take out new work that stands behind nothing but reports: it need not wait for gigabytes of results."""
        front = list(takewhile(lambda event: isinstance(event, Reported | Submit | AdmitTasks), self._events))
        self._events[: len(front)] = [event for event in front if isinstance(event, Reported)]
        return [event for event in front if not isinstance(event, Reported)]

    def counted(self) -> tuple[int, int]:
        """Rows and bytes that were posted since this was asked last."""
        counted = self._rows, self._size_bytes
        self._rows = self._size_bytes = 0
        return counted


def _board(pending: PendingCommit, reports: list[Report]) -> int:
    """Take room in a flight for results; for how many of these reports there was some."""
    for count, report in enumerate(reports):
        if pending.room_bytes <= 0:
            return count
        if type(report) is Ended:
            pending.room_bytes -= len(report.result)
    return len(reports)
