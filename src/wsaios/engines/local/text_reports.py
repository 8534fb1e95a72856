"""Collect the live text that an engine's calls write, and report it at a limited rate."""

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from wsaios.engines.invoke.execution import Key
from wsaios.kernel.ports.engine import Attempt, ProgressReport
from wsaios.kernel.tasks.live_text import LiveText, Position, TextPiece, gap_s


@dataclass(slots=True)
class _Written:
    shown_on: int
    text: LiveText = field(default_factory=LiveText)
    reported: dict[str, Position] = field(default_factory=dict)


class TextReports:
    """Keeps each running attempt's text, because a new leader needs it from the beginning. Use it on the event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop, report: Callable[[Sequence[ProgressReport]], None]) -> None:
        self.written: dict[Key, _Written] = {}
        self._loop = loop
        self._report = report
        self._changed: set[Key] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._next_s = 0.0

    def add(self, attempt: Attempt, pieces: Sequence[TextPiece]) -> None:
        """Report these pieces now, or with the next report if one was sent recently."""
        key = attempt.task, attempt.fence
        if key not in self.written:
            self.written[key] = _Written(attempt.task if attempt.stream_to is None else attempt.stream_to.task)
        text = self.written[key].text
        for piece in pieces:
            text.add(piece if piece.name in text else TextPiece(piece.name, piece.text, restart=True))
        self._changed.add(key)
        if self._timer is not None:
            return
        if self._loop.time() < self._next_s:
            self._timer = self._loop.call_at(self._next_s, self._report_changed)
        else:
            self._report_changed()

    def end(self, keys: Sequence[Key]) -> None:
        """Report the rest of these attempts' text, and forget it. Call this before reporting their outcomes."""
        self._report([self._take(key) for key in keys if key in self._changed])
        for key in keys:
            self.written.pop(key, None)

    def from_beginning(self) -> list[ProgressReport]:
        """Return reports with the whole text of every running attempt."""
        for written in self.written.values():
            written.reported = {}
        return [self._take(key) for key in self.written]

    def _report_changed(self) -> None:
        self._timer = None
        self._next_s = self._loop.time() + gap_s(len(self.written))
        self._report([self._take(key) for key in list(self._changed)])

    def _take(self, key: Key) -> ProgressReport:
        written = self.written[key]
        pieces = written.text.after(written.reported)
        written.reported = written.text.positions()
        self._changed.discard(key)
        return ProgressReport(*key, text=pieces, shown_on=written.shown_on)
