"""A progress bar in a Jupyter notebook, which needs no widgets."""

import sys
import time
from html import escape
from typing import Any, Final

from wsaios.batches.progress.displays import PhaseDelay, Progress, progress_line
from wsaios.batches.progress.eta import RateEstimator
from wsaios.kernel.costs.usage import Usage, format_usage

_FRAME_S: Final = 0.25


class NotebookProgress:
    """One output of the running cell, which is replaced as the batch advances. Notes are printed as text."""

    def __init__(self) -> None:
        self._output: Any = None
        self._phase = ""
        self._total = 0
        self._usage = ""
        self._estimator = RateEstimator(0)
        self._counts: tuple[int, int] | None = None
        self._frame_s = 0.0
        self._delay = PhaseDelay()

    def phase(self, phase: str, total: int) -> None:
        """Start a new phase. The bar of the rows stays while results are read."""
        self._draw()
        self._delay.start(phase, time.monotonic())
        self._phase = "" if phase == "write" else phase
        self._total = total
        self._estimator = RateEstimator(total)

    def advance(self, done: int, failed: int = 0) -> None:
        """Redraw the bar four times a second at most."""
        now_s = time.monotonic()
        self._estimator.record(done, now_s)
        if self._phase and not self._delay.hides(now_s):
            self._counts = done, failed
            if now_s >= self._frame_s:
                self._frame_s = now_s + _FRAME_S
                self._draw()

    def used(self, usage: Usage) -> None:
        """Show the tokens and cost below the bar."""
        self._usage = format_usage(usage)

    def note(self, text: str) -> None:
        """Print the message. A notebook would show standard error as a warning."""
        sys.stdout.write(f"{text}\n")
        sys.stdout.flush()

    def close(self) -> None:
        """Draw the last counts."""
        self._draw()

    def _draw(self) -> None:
        if self._counts is None:
            return
        (done, failed) = self._counts
        self._counts = None
        lines = list(
            filter(None, (progress_line(self._phase, done, self._total, failed, self._estimator), self._usage))
        )
        bar = f'<progress value="{done}" max="{self._total or 1}" style="width: 20em"></progress> '
        data = {"text/plain": "\n".join(lines), "text/html": bar + "<br>".join(map(escape, lines))}
        if self._output is None:
            self._output = sys.modules["IPython.display"].display(data, raw=True, display_id=True)
        else:
            self._output.update(data, raw=True)


def notebook_progress() -> Progress | None:
    """Return a display for the running cell, or None if this process is not the kernel of a notebook."""
    shell = sys.modules["IPython"].get_ipython() if "IPython.display" in sys.modules else None
    return NotebookProgress() if getattr(shell, "kernel", None) is not None else None
