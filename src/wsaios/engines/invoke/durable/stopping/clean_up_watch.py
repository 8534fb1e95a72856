"""Follow the clean-up of one call, and report whether it has finished."""

from collections.abc import Collection

from msgspec.structs import replace

from wsaios.engines.invoke.durable.connection import RunningCall
from wsaios.engines.invoke.durable.errors import causes, origins
from wsaios.engines.invoke.durable.stopping.missed_steps import MissedSteps
from wsaios.engines.invoke.durable.stopping.stop_point import StopPoint
from wsaios.kernel.functions.durable import StepRecord
from wsaios.kernel.functions.stop_report import EMPTY_REPORT, CleanUpProgress, StopReport


class CleanUpWatch:
    """Builds the reports of a clean-up task, and of a cancelled call that cleans up in memory.

    Attributes:
        has_returned: The function has returned a value.
    """

    def __init__(self, call: RunningCall, stop_point: StopPoint) -> None:
        self.has_returned = False
        self._call = call
        self._stop_point = stop_point
        self._missed: MissedSteps | None = None
        self._began_while_replaying = False
        self._cancellations_at_start = 0
        self._steps: set[str] = set()
        self._cancelled_steps: dict[BaseException, str] = {}
        self._last_cancelled_step = ""

    def expect(self, stored: Collection[StepRecord], begun: Collection[str]) -> None:
        """Note the steps that the call is going to replay, and those that an earlier start had only begun."""
        if stored or begun:
            self._missed = MissedSteps(stored, begun)

    def note_reached(self, name: str, *, is_cleaning_up: bool) -> None:
        """Note that the function has reached a step. `is_cleaning_up` means that the step is part of the clean-up."""
        if is_cleaning_up:
            self._steps.add(name)
        if self._missed is not None:
            self._missed.note_reached(name, is_cleaning_up=is_cleaning_up)

    def begin_in_memory(self, *, is_replaying: bool) -> None:
        """Note that the cancelled call begins the first step of its own clean-up."""
        self._began_while_replaying = is_replaying
        self._cancellations_at_start = self._cancellations()

    def has_steps(self) -> bool:
        """Return whether the function has reached a step of its clean-up."""
        return bool(self._steps)

    def is_from_step(self, error: BaseException, task: int) -> bool:
        """Return whether an exception is that of a clean-up step, or results from the cancellation of one."""
        if any(cause is cancellation for cause in causes(error) for cancellation in self._cancelled_steps):
            return True
        return any(not self._steps.isdisjoint(origin.steps) for origin in origins(error, task))

    def note_cancelled_step(self, name: str, cancellation: BaseException) -> None:
        """Note that a step of the clean-up has raised `CancelledError`. The function may catch it, as a timeout."""
        self._cancelled_steps[cancellation] = name

    def note_final_cancellation(self, cancellation: BaseException) -> None:
        """Note the `CancelledError` that ends the function. It is the original one if the clean-up has finished."""
        self._last_cancelled_step = self._cancelled_steps.get(cancellation, "")

    def report_of_task(self, *, was_cancelled: bool) -> StopReport:
        """Return the report of a clean-up task. `was_cancelled` says whether its function got the cancellation."""
        missed = (self._last_cancelled_step,) if self._last_cancelled_step else self._missed_names(expects_begun=True)
        return StopReport(clean_up="partial", missed=missed) if missed or not was_cancelled else EMPTY_REPORT

    def report_in_memory(self, *, is_disconnected: bool) -> StopReport:
        """Return the report of a call that has begun its own clean-up, and has not raised an exception."""
        if getattr(self._call, "overdue", False) and not self.has_returned:
            return self.unfinished("failed")
        was_cancelled_again = self._cancellations() > self._cancellations_at_start and not self.has_returned
        if is_disconnected or was_cancelled_again or self._last_cancelled_step:
            return self.unfinished("interrupted")
        if self.has_returned and self._stop_point.has_gone_on_unaware():
            return StopReport(clean_up="unaware")
        # A regular function may only have run its last forward step, and then got the cancellation.
        has_no_clean_up = not (self._steps or self._stop_point.is_unaware())
        return self.unless_missed(StopReport(clean_up="none") if has_no_clean_up else EMPTY_REPORT)

    def unless_missed(self, stop: StopReport) -> StopReport:
        """Return `stop`, changed to ``partial`` if the replay hasn't reached all the stored steps."""
        missed = self._missed_names(expects_begun=False)
        return replace(stop, clean_up="partial", missed=missed) if missed else stop

    def unfinished(self, clean_up: CleanUpProgress) -> StopReport:
        """Return the report of a clean-up that has not finished.

        It says where the function stopped only if a clean-up task can safely take over from there.
        """
        if self._began_while_replaying or self._stop_point.is_in_own_work():
            return StopReport(clean_up=clean_up)
        return self._stop_point.report_for_replay(clean_up)

    def _missed_names(self, *, expects_begun: bool) -> tuple[str, ...]:
        return () if self._missed is None else self._missed.names(expects_begun=expects_begun)

    def _cancellations(self) -> int:
        """Return how often the function's asyncio task has been cancelled. A caught `asyncio.timeout` doesn't count."""
        root = getattr(self._call, "root", None)
        return 0 if root is None else int(root.cancelling())
