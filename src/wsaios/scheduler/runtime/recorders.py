"""Passes each commit to the recorders, such as metrics and traces, whose exceptions must not stop the scheduler."""

from wsaios.kernel.ports.engine import Work
from wsaios.kernel.ports.events import Effects
from wsaios.kernel.ports.log import Log
from wsaios.kernel.ports.telemetry import DispatchRecorder, Recorder


class Recorders:
    """The recorders of one loop. One that raises is logged the first time, and still gets later commits."""

    def __init__(self, log: Log) -> None:
        self._log = log
        self._recorders: list[Recorder] = []
        self._dispatch_recorders: list[DispatchRecorder] = []
        self._failed: set[int] = set()

    def add(self, recorder: Recorder) -> None:
        """Pass all later commits to `recorder`."""
        self._recorders.append(recorder)
        if isinstance(recorder, DispatchRecorder):
            self._dispatch_recorders.append(recorder)

    def dispatching(self, works: list[Work]) -> None:
        """Tell each `DispatchRecorder` about the calls that are about to be dispatched."""
        for recorder in self._dispatch_recorders:
            try:
                recorder.dispatching(works)
            except Exception as error:  # noqa: BLE001  # as in `committed`
                self._report(recorder, error)

    def committed(self, effects: Effects, seconds: float | None) -> None:
        """Call every recorder."""
        for recorder in self._recorders:
            try:
                recorder.committed(effects, seconds)
            except Exception as error:  # noqa: BLE001  # telemetry must not stop the work that it observes
                self._report(recorder, error)

    def _report(self, recorder: Recorder, error: Exception) -> None:
        if id(recorder) not in self._failed:
            self._failed.add(id(recorder))
            self._log.warning("a recorder failed", reason=f"{type(error).__name__}: {error}")
