"""Where the call of a durable function has stopped, and how that is written in `Ended.failed_steps`."""

from collections.abc import Collection
from typing import Final, Literal

import msgspec

CleanUpProgress = Literal["", "tried", "none", "left", "unknown", "failed", "interrupted", "partial", "unaware"]
"""What a stopped call knows about its clean-up.

- ``tried``: It tried to begin a step while it handled its `CancelledError`.
- ``none``: It ended without trying that.
- ``left``: It could not run its own clean-up, because it was replaying its steps or was being suspended.
- ``unknown``: It was killed, or is gone without a report.
- ``failed``: Its clean-up raised an exception or timed out. The report says where the cancellation had reached it, if a
  replay can find that point.
- ``interrupted``: Its clean-up was itself cancelled. The report has the same position.
- ``partial``: It has finished, but its replay had not got back to the point where the function stopped.
- ``unaware``: It is a regular function, and has run further steps and returned without getting `CancelledError`.
- Empty: It has finished its clean-up, or has nothing to say about one.
"""

# The entries below are stored, and are exchanged with other releases. A release ignores those that it doesn't know.
_MARK: Final = "\x1e"
"""Begins every entry that is not the name of a failed step."""
_IN_STEP: Final = f"{_MARK}in step"
_AT_AWAIT: Final = f"{_MARK}at await"
_BETWEEN_STEPS: Final = f"{_MARK}between steps"
_MISSED: Final = f"{_MARK}missed "
_CLEAN_UP: Final[dict[CleanUpProgress, str]] = {
    "tried": f"{_MARK}clean-up tried",
    "none": f"{_MARK}no clean-up",
    "left": f"{_MARK}clean-up left",
    "unknown": f"{_MARK}unreported",
    "failed": f"{_MARK}clean-up failed",
    "interrupted": f"{_MARK}clean-up interrupted",
    "partial": f"{_MARK}clean-up partial",
    "unaware": f"{_MARK}returned unaware",
}


class StopReport(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """What a call says about the point at which it failed or was stopped.

    Attributes:
        failed: The steps whose exceptions ended the call.
        interrupted: The steps that were in progress. They may have outcomes, which the call never got.
        before_step: The call was stopped as it reached a step, which had not begun.
        at_await: The call is a coroutine, and was stopped outside steps.
        between_steps: The call was stopped outside steps, before it had got the last of its stored outcomes.
        missed: For a ``partial`` clean-up, some of the steps that the replay has not reached.
    """

    failed: tuple[str, ...] = ()
    interrupted: tuple[str, ...] = ()
    before_step: bool = False
    at_await: bool = False
    between_steps: bool = False
    clean_up: CleanUpProgress = ""
    missed: tuple[str, ...] = ()

    @property
    def is_at_step(self) -> bool:
        """Whether the call ended at a step, which a replay reaches again."""
        return bool(self.failed or self.interrupted or self.before_step)

    def merge(self, other: "StopReport") -> "StopReport":
        """Return a report with the facts of both."""
        return StopReport(
            failed=tuple(sorted({*self.failed, *other.failed})),
            interrupted=tuple(sorted({*self.interrupted, *other.interrupted})),
            before_step=self.before_step or other.before_step,
            at_await=self.at_await or other.at_await,
            between_steps=self.between_steps or other.between_steps,
            clean_up=self.clean_up or other.clean_up,
            missed=self.missed or other.missed,
        )

    def encode(self) -> tuple[str, ...]:
        """Return the report as entries for `Ended.failed_steps`."""
        entries = [*self.failed, *(_IN_STEP + name for name in self.interrupted)]
        entries += (_MISSED + name for name in self.missed)
        if self.before_step:
            entries.append(_IN_STEP)
        if self.at_await:
            entries.append(_AT_AWAIT)
        if self.between_steps:
            entries.append(_BETWEEN_STEPS)
        if self.clean_up:
            entries.append(_CLEAN_UP[self.clean_up])
        return tuple(entries)


EMPTY_REPORT: Final = StopReport()
BEFORE_FIRST_STEP: Final = StopReport(between_steps=True)
"""The report of a handler that has a `Context`, and has made no durable call. It need not be a durable function."""
LEFT_TO_TASK: Final = StopReport(clean_up="left")
"""The report of a call that has not moved on from the function's recorded position."""
NO_REPORT: Final = StopReport(clean_up="unknown")
"""Stands in for the report of a call that never sent one."""


def decode_stop(entries: Collection[str]) -> StopReport:
    """Return the report that the entries of `Ended.failed_steps` stand for."""
    if not entries:
        return EMPTY_REPORT
    return StopReport(
        failed=tuple(entry for entry in entries if not entry.startswith(_MARK)),
        interrupted=_names_after(_IN_STEP, entries),
        before_step=_IN_STEP in entries,
        at_await=_AT_AWAIT in entries,
        between_steps=_BETWEEN_STEPS in entries,
        clean_up=next((progress for progress, entry in _CLEAN_UP.items() if entry in entries), ""),
        missed=_names_after(_MISSED, entries),
    )


def _names_after(prefix: str, entries: Collection[str]) -> tuple[str, ...]:
    return tuple(entry.removeprefix(prefix) for entry in entries if entry.startswith(prefix) and entry != prefix)
