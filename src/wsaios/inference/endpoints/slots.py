"""Count the slots of a model whose endpoints have `running`."""

from collections.abc import Sequence
from contextvars import ContextVar
from math import ceil
from typing import Final

from wsaios.inference.endpoints.state import EndpointState

share_to_leave: Final[ContextVar[float | None]] = ContextVar("share_to_leave", default=None)
"""The share of the slots that the current call leaves free when it fails over; None if it cannot wait for a slot."""


def slots_of(working: Sequence[EndpointState]) -> int | None:
    """Return the slots that these working endpoints offer; None if there is none, or one does not say."""
    slots = [endpoint.config.running for endpoint in _in_use(working)]
    return sum(filter(None, slots)) if slots and all(slots) else None


def reserved_slots(slots: int, share: float) -> int:
    """Return how many slots to keep free for online calls. It rounds up, so that a small server keeps one."""
    return min(ceil(round(slots * share, 6)), slots - 1)


def must_wait(working: Sequence[EndpointState]) -> bool:
    """Return whether the current call should return to the queue, rather than fail over to these endpoints."""
    share = share_to_leave.get()
    slots = slots_of(working)
    if share is None or slots is None:
        return False
    return sum(endpoint.traffic.calls for endpoint in _in_use(working)) >= slots - reserved_slots(slots, share)


def _in_use(working: Sequence[EndpointState]) -> Sequence[EndpointState]:
    """Leave out the endpoints with weight 0, unless there is no other."""
    return [endpoint for endpoint in working if endpoint.config.weight] or working
