"""Emitted events reach the steps that wait for them: all of them in one step, with whatever else the event leads to."""

from collections.abc import Callable

import msgspec

from wsaios.kernel.trigger import EmittedEvent
from wsaios.scheduler.core.workflows.event_waits import EventWaits, Place


class RunEventListener:
    """Listens to events for the steps of runs.

    Who waits is known once every run is in memory, and filters may take several steps: so long an event waits to be
    told, unacknowledged or as the fact that it is, and its commit has all that it leads to.
    """

    def __init__(self, waits: EventWaits, loading: Callable[[], bool]) -> None:
        """`loading` says whether some runs are not in memory yet."""
        self._waits = waits
        self._loading = loading
        self._takers: list[Place] | None = None
        self._event: EmittedEvent | None = None

    def ready(self, event: EmittedEvent) -> bool:
        """Whether it can be told in this step."""
        if self._loading():
            return False
        if self._event is not event:
            self._event, self._takers = event, None
            self._waits.hear(event, self._found)
        return self._takers is not None

    def hear(self, event: EmittedEvent) -> None:
        """Tell it to those that took it when it was `ready`."""
        if self._takers:
            self._waits.tell(self._takers, msgspec.json.encode(event.data).decode())
        self._event = None

    def _found(self, takers: list[Place]) -> None:
        self._takers = takers
