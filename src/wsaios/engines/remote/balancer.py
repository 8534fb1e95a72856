"""Choose the worker for a call. This uses no clock, randomness or I/O."""

import hashlib
import heapq
import math
from collections.abc import Callable, Iterator, Sequence
from itertools import count

from wsaios.config.sections.lanes import Balance
from wsaios.engines.remote.capacity import Capacity
from wsaios.kernel.ports.engine import Work


class Balancer:
    """Applies one lane's balancing method to the workers that have room for a call."""

    def __init__(self, method: Balance) -> None:
        self._method = method
        self._credits: dict[str, float] = {}
        self._turns = count(1)
        self._last_turns: dict[str, int] = {}

    def key_of(self, work: Work) -> str:
        """Return the key that ties a call to one worker, or "" if it may run on any."""
        return work.key if self._method == "consistent_hash" else ""

    def candidates(self, work: Work, suitable: Sequence[Capacity]) -> Sequence[Capacity]:
        """Return those of the suitable workers that a call may go to, whether they have room or not."""
        key = self.key_of(work)
        return [max(suitable, key=lambda worker: _rank(key, worker))] if key and suitable else suitable

    def choices(self, work: Work, suitable: Sequence[Capacity]) -> Iterator[Capacity]:
        """Yield a worker for each of several calls like `work`, until none of those that suit it has room.

        The caller reserves the call's slot on a worker before it asks for the next one.
        """
        free = [worker for worker in self.candidates(work, suitable) if worker.has_room(work)]
        loaded = [worker for worker in free if work.handler in worker.load.loaded]
        for group in (loaded, free):
            if self._method in {"round_robin", "weighted"}:
                yield from self._in_turn(work, group)
            else:
                yield from self._lowest_first(work, group, _load if self._method == "load" else _connections)

    def forget(self, worker: str) -> None:
        """Drop what is kept about a worker."""
        self._credits.pop(worker, None)
        self._last_turns.pop(worker, None)

    def _in_turn(self, work: Work, workers: Sequence[Capacity]) -> Iterator[Capacity]:
        """Pick by smooth weighted round robin, which interleaves the workers."""
        balance = self._credits
        while workers := [worker for worker in workers if worker.has_room(work)]:
            total = 0.0
            for worker in workers:
                weight = worker.weight if self._method == "weighted" else 1.0
                balance[worker.worker] = balance.get(worker.worker, 0.0) + weight
                total += weight
            chosen = max(workers, key=lambda worker: balance[worker.worker])
            balance[chosen.worker] -= total
            yield chosen

    def _lowest_first(
        self, work: Work, workers: Sequence[Capacity], score: Callable[[Capacity], float]
    ) -> Iterator[Capacity]:
        """Pick the worker with the lowest score, and among equals the one that was picked least recently.

        With a heap, many calls on many workers need only one pass over the workers.
        """
        heap = [(score(worker), self._last_turns.get(worker.worker, 0), index) for index, worker in enumerate(workers)]
        heapq.heapify(heap)
        while heap:
            index = heap[0][2]
            chosen = workers[index]
            if chosen.has_room(work):
                self._last_turns[chosen.worker] = turn = next(self._turns)
                yield chosen
                heapq.heapreplace(heap, (score(chosen), turn, index))
            else:
                heapq.heappop(heap)


def _connections(worker: Capacity) -> float:
    return (worker.busy + 1) / (worker.slots * worker.weight)


def _load(worker: Capacity) -> float:
    # The share of busy slots stands in for the load that was added since the last heartbeat.
    load = worker.load
    return (load.cpu + load.memory + (load.gpu or 0.0) + worker.busy / worker.slots) / worker.weight


def _rank(key: str, capacity: Capacity) -> float:
    """Rank a worker for a key by weighted rendezvous hashing, so that only a joining or leaving worker's keys move."""
    digest = hashlib.blake2b(f"{capacity.worker} {key}".encode(), digest_size=6).digest()
    return -capacity.weight / math.log((int.from_bytes(digest) + 0.5) / (1 << 48))
