"""Connect the engines' GPUs to the limits of the core."""

from wsaios.kernel.ports.engine import Work
from wsaios.kernel.ports.events import GpusFound
from wsaios.kernel.tasks.limit import GPU
from wsaios.scheduler.runtime.loop import Loop


class CoreGpuLimits:
    """The `GpuLimits` of a scheduler's loop."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop

    def cover(self, work: Work) -> bool:
        """Return whether a limit counts the GPUs of a call that has been dispatched."""
        core = self._loop.core
        first = work.attempts[0]
        reservation = None if core is None else core.executor.slots.reservation((first.task, first.fence))
        if core is None or reservation is None:
            return False
        limiters = core.executor.slots.limiters.of(reservation.shard, reservation.lane)
        return any(GPU in limiter.capacities for limiter in limiters)

    def share(self, lane: str, count: int) -> None:
        """Tell the core that a lane shares the machine's GPUs. Repeating this also informs a rebuilt core."""
        if self._loop.running():
            self._loop.post(GpusFound(lane, count))
