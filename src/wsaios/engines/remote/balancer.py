"""Choose the worker for a call. This uses no clock, randomness or I/O."""

import hashlib
import math
from collections.abc import Callable, Sequence

from wsaios.config.lanes import Balance
from wsaios.engines.remote.capacity import Capacity
from wsaios.ports.engine import Work


class Balancer:
    """Applies one lane's balancing method to the workers that have room for a call."""

    def __init__(self, method: Balance) -> None:
        self._hashes = method == "consistent_hash"
        self._weighted = method == "weighted"
        self._credits: dict[str, float] = {}
        picks: dict[Balance, Callable[[Sequence[Capacity]], Capacity]] = {
            "round_robin": self._next_in_turn,
            "weighted": self._next_in_turn,
            "least_connections": _least_connections,
            "consistent_hash": _least_connections,
            "load": _least_loaded,
        }
        self._pick = picks[method]

    def key_of(self, work: Work) -> str:
        """Return the key that ties a call to one worker, or "" if it may run on any."""
        return work.key if self._hashes else ""

    def choose(self, work: Work, suitable: Sequence[Capacity]) -> Capacity | None:
        """Return one of the workers that suit the call, or None if it has to wait."""
        if self._hashes and work.key:
            suitable = [max(suitable, key=lambda each: _rank(work.key, each))]
        free = [each for each in suitable if each.has_room(work)]
        if len(free) <= 1:
            return free[0] if free else None
        return self._pick([each for each in free if work.handler in each.load.loaded] or free)

    def forget(self, worker: str) -> None:
        """Drop what is kept about a worker."""
        self._credits.pop(worker, None)

    def _next_in_turn(self, free: Sequence[Capacity]) -> Capacity:
        """Pick by smooth weighted round robin, which interleaves the workers."""
        balance, total = self._credits, 0.0
        for each in free:
            weight = each.weight if self._weighted else 1.0
            balance[each.worker] = balance.get(each.worker, 0.0) + weight
            total += weight
        chosen = max(free, key=lambda each: balance[each.worker])
        balance[chosen.worker] -= total
        return chosen


def _least_connections(free: Sequence[Capacity]) -> Capacity:
    return min(free, key=lambda each: (each.busy + 1) / (each.slots * each.weight))


def _least_loaded(free: Sequence[Capacity]) -> Capacity:
    def score(each: Capacity) -> float:
        # The share of busy slots stands in for the load that was added since the last heartbeat.
        return (each.load.cpu + each.load.memory + (each.load.gpu or 0.0) + each.busy / each.slots) / each.weight

    return min(free, key=score)


def _rank(key: str, capacity: Capacity) -> float:
    """Rank a worker for a key by weighted rendezvous hashing, so that only a joining or leaving worker's keys move."""
    digest = hashlib.blake2b(f"{capacity.worker} {key}".encode(), digest_size=6).digest()
    return -capacity.weight / math.log((int.from_bytes(digest) + 0.5) / (1 << 48))
