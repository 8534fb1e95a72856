"""What a source of alerts is given, and what it returns."""

from collections.abc import Iterable, Sequence

import msgspec

from wsaios.kernel.ports.events import Closed


class LaneSample(msgspec.Struct, frozen=True):
    """The load of one lane. Paused and held tasks are left out.

    Attributes:
        queued: The tasks that are ready and have not started.
        latency_s: The 95th percentile of the time from being ready to starting, since the previous sample. While
            tasks are queued and none starts, it grows with the time.
        urgent_queued, urgent_latency_s: The same without bulk tasks.
        without_batches: The load apart from the rows of batches that make progress; None if there are no such rows.
    """

    slots: int
    busy: int
    queued: int = 0
    latency_s: float = 0.0
    urgent_queued: int = 0
    urgent_latency_s: float = 0.0
    without_batches: LaneSample | None = None

    @property
    def utilization(self) -> float:
        """The share of the slots that hold a call, from 0 to 1."""
        return min(1.0, self.busy / self.slots) if self.slots else 0.0


class RunningTask(msgspec.Struct, frozen=True):
    """A task whose current attempt was dispatched at `since_us`."""

    id: int
    handler: str
    lane: str
    since_us: int


class Sample(msgspec.Struct, frozen=True):
    """The state of a scheduler at `now_s`, a Unix time.

    Attributes:
        finished: The tasks that finished since the previous sample, without their results. If there were very many,
            these are the latest.
    """

    now_s: float
    lanes: dict[str, LaneSample] = {}
    finished: Sequence[Closed] = ()
    running: Sequence[RunningTask] = ()


class Condition(msgspec.Struct, frozen=True):
    """Something that is wrong now. Its `name` and `subject` identify its alert.

    Attributes:
        degrades: Whether the scheduler enters degraded mode, where that is configured, if the condition lasts.
    """

    name: str
    subject: str
    message: str
    value: float = 0.0
    threshold: float = 0.0
    degrades: bool = False


class Source:
    """Finds conditions in samples. A sample has `finished` and `running` tasks only if some source reads them."""

    reads_finished = False
    reads_running = False

    def check(self, sample: Sample) -> Iterable[Condition]:
        """Return every condition that holds now. An alert resolves once its condition is no longer returned.

        It runs on the scheduler's event loop, so it must not block.
        """
        raise NotImplementedError
