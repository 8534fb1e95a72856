"""Passes each commit to the recorders, and keeps their failures from the scheduler."""

from wsaios.ports.events import Effects
from wsaios.ports.telemetry import Recorder
from wsaios.scheduler.runtime.log import Log


class Recorders:
    """The recorders of one loop. One that raises is logged the first time, and still gets later commits."""

    def __init__(self, log: Log) -> None:
        self._log = log
        self._recorders: list[Recorder] = []
        self._failed: set[int] = set()

    def add(self, recorder: Recorder) -> None:
        """Pass all later commits to `recorder`."""
        self._recorders.append(recorder)

    def committed(self, effects: Effects, seconds: float | None) -> None:
        """Call every recorder."""
        for index, recorder in enumerate(self._recorders):
            try:
                recorder.committed(effects, seconds)
            except Exception as error:  # noqa: BLE001  # telemetry must not stop the work that it observes
                if index not in self._failed:
                    self._failed.add(index)
                    self._log.warning("a recorder failed", reason=f"{type(error).__name__}: {error}")
