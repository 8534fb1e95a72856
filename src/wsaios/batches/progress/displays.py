"""Progress displays: a bar on a terminal, plain lines elsewhere, or nothing."""

import os
import sys
import time
from collections.abc import Callable, Iterable
from typing import Final, Protocol, TextIO

from wsaios.batches.progress.eta import RateEstimator, span, speed
from wsaios.batches.progress.streams import try_write
from wsaios.kernel.costs.usage import Usage, format_usage, marked_cost
from wsaios.kernel.message import Spelling, python_spelling, spell
from wsaios.kernel.reports.views import amount
from wsaios.tables.progress import ReadingProgress

_EVERY_S: Final = 5.0
_NEVER: Final = 11
_FRAME_S: Final = 0.08
_MIB: Final = 1 << 20
_PHASE_LABELS: Final = {
    "read_files": "reading",
    "read_rows": "reading",
    "recognise": "OCR",
    "copy": "copying",
    "accept": "accepting",
    "run": "running",
    "accept_parts": "accepting",
    "run_parts": "running",
    "write": "writing",
    "move": "copying",
    "verify": "verifying",
}
_READING: Final = frozenset({"read_files", "read_rows"})
_RUNNING: Final = frozenset({"run", "run_parts"})
_DELAY_S: Final = 1.0
_TOKEN_UNITS: Final = ((10**9, "B"), (10**6, "M"), (10**3, "k"))
_WIDE: Final = 72
_PLAIN_TERMINALS: Final = ("dumb", "unknown")
Clock = Callable[[], float]


class Progress(Protocol):
    """A progress display: a batch listener that must be closed at the end."""

    def phase(self, phase: str, total: int) -> None:
        """Start a new phase with `total` rows, files or bytes. It is 0 for rows that have yet to be counted."""

    def advance(self, done: int, failed: int = 0) -> None:
        """Report how much of the current phase is done, and how many rows have failed."""

    def used(self, usage: Usage) -> None:
        """Report the tokens and cost so far, which the next `advance` shows."""

    def note(self, text: str) -> None:
        """Show a message to the user."""

    def close(self) -> None:
        """Finish the display."""


class SilentProgress:
    """A progress display that shows nothing."""

    def phase(self, phase: str, total: int) -> None:
        """Do nothing."""

    def advance(self, done: int, failed: int = 0) -> None:
        """Do nothing."""

    def used(self, usage: Usage) -> None:
        """Do nothing."""

    def note(self, text: str) -> None:
        """Do nothing."""

    def close(self) -> None:
        """Do nothing."""


class PhaseDelay:
    """Hides a phase until it has lasted a second, unless it is ``run``. The passes through an input count as one."""

    def __init__(self) -> None:
        self._phase = ""
        self._until_s = 0.0

    def start(self, phase: str, now_s: float) -> None:
        """Begin a phase."""
        if not _READING.issuperset((self._phase, phase)):
            self._until_s = now_s if phase in _RUNNING else now_s + _DELAY_S
        self._phase = phase

    def hides(self, now_s: float) -> bool:
        """Return whether it is too early to show the phase."""
        return now_s < self._until_s


class LineProgress:
    """Prints a progress line every five seconds and, while rows run, at every 10 %. Other phases start after one."""

    def __init__(self, stream: TextIO, now_s: Clock = time.monotonic) -> None:
        self._stream = stream
        self._now_s = now_s
        self._phase = ""
        self.phase("run", 0)

    def phase(self, phase: str, total: int) -> None:
        """Reset the counters."""
        now_s = self._now_s()
        if not _READING.issuperset((self._phase, phase)):
            self._due_s = now_s + (_EVERY_S if phase in _RUNNING else _DELAY_S)
        self._phase = phase
        self._total = total
        self._usage = ""
        self._estimator = RateEstimator(total)
        self._tenth = 1 if phase in _RUNNING else _NEVER
        self._last_printed = (-1, -1)

    def advance(self, done: int, failed: int = 0) -> None:
        """Print a line if one is due and the counts have changed."""
        now_s = self._now_s()
        self._estimator.record(done, now_s)
        tenths = 10 * done // self._total if self._total else 10
        if (done, failed) == self._last_printed or (tenths < self._tenth and now_s < self._due_s):
            return
        if self._phase in _RUNNING:
            self._tenth = tenths + 1
        self._due_s = now_s + _EVERY_S
        self._last_printed = (done, failed)
        self._stream.write(f"{progress_line(self._phase, done, self._total, failed, self._estimator)}{self._usage}\n")
        self._stream.flush()

    def used(self, usage: Usage) -> None:
        """Add the tokens and cost to the following lines of this phase."""
        self._usage = _usage_text(usage)

    def note(self, text: str) -> None:
        """Print the message on its own line."""
        self._stream.write(f"{text}\n")
        self._stream.flush()

    def close(self) -> None:
        """Do nothing: every line is already flushed."""


class BarProgress:
    """A progress bar with rows done, rate, failures and remaining time."""

    def __init__(self, now_s: Clock = time.monotonic) -> None:
        from rich.console import Console, RenderableType  # noqa: PLC0415  # slow to import
        from rich.progress import BarColumn, Progress, TextColumn  # noqa: PLC0415  # slow to import
        from rich.text import Text  # noqa: PLC0415  # slow to import

        class WithFooter(Progress):
            footer = ""

            def get_renderables(self) -> Iterable[RenderableType]:
                yield from super().get_renderables()
                if self.footer:
                    yield Text(self.footer)

        self._now_s = now_s
        console = Console(stderr=True)
        counts = TextColumn("{task.fields[counts]}")
        # On a narrow terminal, show only the numbers.
        before = [TextColumn("{task.description:<9}"), BarColumn(bar_width=None)] if console.width >= _WIDE else []
        self._bar = WithFooter(*before, counts, console=console, auto_refresh=False, expand=True)
        self._task = self._bar.add_task("", total=None, counts="", visible=False)
        self._estimator = RateEstimator(0)
        self._phase = ""
        self._total = 0
        self._frame_s = 0.0
        self._drawn = 0
        self._delay = PhaseDelay()

    def phase(self, phase: str, total: int) -> None:
        """Restart the bar on the same line, once the phase has lasted long enough."""
        self._phase = phase
        self._total = total
        self._estimator = RateEstimator(total)
        self._drawn = 0
        self._delay.start(phase, self._now_s())
        if phase in _RUNNING:
            self._draw(0, "")

    def advance(self, done: int, failed: int = 0) -> None:
        """Redraw the bar about 12 times a second at most, and always when the phase is complete."""
        now_s = self._now_s()
        self._estimator.record(done, now_s)
        is_end = self._drawn < done == self._total
        if self._delay.hides(now_s) or (now_s < self._frame_s and not is_end):
            return
        self._frame_s = now_s + _FRAME_S
        counts = progress_counts(self._phase, done, self._total, failed, self._estimator)
        self._draw(done, counts)

    def _draw(self, done: int, counts: str) -> None:
        self._bar.start()  # only now, so that a command that shows no bar leaves no empty line
        self._drawn = done
        label = _PHASE_LABELS[self._phase]
        completed = min(done, self._total)
        self._bar.update(
            self._task,
            description=label,
            total=self._total or 1,
            completed=completed,
            counts=counts,
            visible=True,
            refresh=bool(counts),
        )

    def used(self, usage: Usage) -> None:
        """Show the tokens and cost on a line below the bar."""
        self._bar.footer = format_usage(usage)

    def note(self, text: str) -> None:
        """Print the message above the bar."""
        self._bar.console.print(text, highlight=False, markup=False)

    def close(self) -> None:
        """Leave the bar on the screen and restore the cursor."""
        self._bar.stop()


class BestEffortProgress:
    """Wraps a progress display and silences it after a write error, so that a closed or full stream stops no batch.

    The options in its notes get the given `spelling`.
    """

    def __init__(self, make: Callable[[], Progress], stream: TextIO, spelling: Spelling = python_spelling) -> None:
        self._stream = stream
        self._spelling = spelling
        self._inner: Progress = SilentProgress()
        self._guarded(lambda: setattr(self, "_inner", make()))

    def phase(self, phase: str, total: int) -> None:
        """Start a new phase in the wrapped display."""
        self._guarded(lambda: self._inner.phase(phase, total))

    def advance(self, done: int, failed: int = 0) -> None:
        """Report progress to the wrapped display."""
        self._guarded(lambda: self._inner.advance(done, failed))

    def used(self, usage: Usage) -> None:
        """Report usage to the wrapped display."""
        self._guarded(lambda: self._inner.used(usage))

    def note(self, text: str) -> None:
        """Show a message in the wrapped display."""
        self._guarded(lambda: self._inner.note(spell(text, self._spelling)))

    def close(self) -> None:
        """Close the wrapped display."""
        self._guarded(self._inner.close)

    def _guarded(self, action: Callable[[], None]) -> None:
        if not try_write(action, self._stream):
            self._inner = SilentProgress()


def progress_for(*, quiet: bool, stream: TextIO | None = None, spelling: Spelling = python_spelling) -> Progress:
    """Choose a display: none if `quiet`, a bar on a capable terminal, otherwise plain lines."""
    to = sys.stderr if stream is None else stream
    if quiet:
        return SilentProgress()
    shows_a_bar = to.isatty() and os.environ.get("TERM") not in _PLAIN_TERMINALS
    return BestEffortProgress(BarProgress if shows_a_bar else lambda: LineProgress(to), to, spelling)


def reading_progress(display: Progress) -> ReadingProgress:
    """Return the callbacks with which a reader reports to a display."""
    return ReadingProgress(lambda phase: display.phase(*phase), display.advance)


def progress_line(phase: str, done: int, total: int, failed: int, estimator: RateEstimator) -> str:
    """Format a progress line for output that is not a terminal."""
    if phase == "read_rows":
        return f"{_PHASE_LABELS[phase]}: {progress_counts(phase, done, total, failed, estimator)}"
    share = 100 * done // total if total else 100
    return f"{_PHASE_LABELS[phase]}: {share} %, {progress_counts(phase, done, total, failed, estimator)}"


def progress_counts(phase: str, done: int, total: int, failed: int, estimator: RateEstimator) -> str:
    """Format the amount done, the total, failures, rate and remaining time."""
    left = "" if done >= total else f", {span(estimator.left_s)} left"
    if phase == "read_rows":
        return amount(done, "row")
    if phase == "read_files":
        return f"{done:,}/{total:,} files{left}"
    if phase == "recognise":
        return f"{done:,}/{total:,} pages{left}"
    if phase == "copy":
        return f"{done / _MIB:,.0f}/{total / _MIB:,.0f} MiB, {estimator.rate / _MIB:,.0f} MiB/s{left}"
    failures = f"{failed:,} failed, " if phase in _RUNNING else ""
    unit = "parts" if phase in {"accept_parts", "run_parts"} else "rows"
    return f"{done:,}/{total:,} {unit}, {failures}{speed(estimator.rate)} {unit}/s{left}"


def _usage_text(usage: Usage) -> str:
    """Format tokens and cost briefly."""
    size, suffix = next((unit for unit in _TOKEN_UNITS if usage.tokens >= unit[0]), (1, ""))
    tokens = f"{usage.tokens / size:.1f}{suffix}" if suffix else f"{usage.tokens:,}"
    return f", {tokens} tokens" + (f", cost {marked_cost(usage)}" if usage.calls > usage.unpriced else "")
