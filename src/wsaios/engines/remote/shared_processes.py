"""Find out which task kills a worker's process, when that process runs the calls of several lanes.

`Capacity` isolates a call within its lane. Across lanes, a *suspect* never runs beside another suspect. It also claims
the process for a while, so that it can run alone there. The claim expires, because a suspect may be a healthy task that
runs for hours. Each further death makes it longer, so that a task that always kills its process is found in the end.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from wsaios.engines.remote.calls import Call, Calls
from wsaios.engines.remote.capacity import Capacity
from wsaios.engines.remote.roster import Member

SUSPECT_DEATHS: Final = 3
CLAIM_S: Final = 10.0
"""How long other lanes start no call while a new suspect waits for the process, and again while it runs."""
_CLAIM_GROWTH: Final = 4
_MAX_GROWTH_STEPS: Final = 8


class _Claim(NamedTuple):
    worker: str
    lane: str
    until_s: float


class SharedProcesses:
    """The lanes that each worker process serves. The engines of those lanes share one instance."""

    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        self._now_s = now_s
        self._lanes: dict[str, dict[str, tuple[Member, Calls]]] = {}
        self._lost_while_working: dict[str, set[str]] = {}
        """By worker, the lanes that have lost it with running calls. The other lanes notice a moment later."""
        self._claims: dict[Call, _Claim] = {}

    def join(self, lane: str, member: Member, calls: Calls) -> None:
        """Record that a worker serves a lane, whose engine keeps its calls in `calls`."""
        self._lanes.setdefault(member.id, {})[lane] = member, calls
        self._lost_while_working.setdefault(member.id, set()).discard(lane)

    def leave(self, lane: str, worker: str) -> bool:
        """Forget a worker in one lane, and return whether its process was running calls of other lanes."""
        if lane not in self._lanes.get(worker, ()):
            return False
        member, calls = self._lanes[worker].pop(lane)
        had_other_calls = bool(self._lost_while_working[worker]) or any(self._other_calls(lane, worker))
        if not self._lanes[worker]:
            del self._lanes[worker], self._lost_while_working[worker]
        elif any(call.is_working for call in calls.running_on(member)):
            self._lost_while_working[worker].add(lane)
        return had_other_calls

    def admitting(self, lane: str, call: Call, workers: Sequence[Capacity]) -> Sequence[Capacity]:
        """Return those of the workers whose other lanes let a call start now. A suspect that has to wait claims one."""
        if self._claims:
            claimed = self._claimed_against(lane)
            workers = [worker for worker in workers if worker.worker not in claimed]
        if not _is_suspect(call):
            return workers
        beside = {worker: list(self._other_calls(lane, worker.worker)) for worker in workers}
        allowed = [worker for worker in workers if not any(map(_is_suspect, beside[worker]))]
        if not allowed:
            return []
        if call not in self._claims:
            self.claim(lane, call, min(allowed, key=lambda worker: worker.busy + len(beside[worker])).worker)
        idle = [worker for worker in allowed if not beside[worker]]
        return idle if idle or self._now_s() < self._claims[call].until_s else allowed

    def claim(self, lane: str, call: Call, worker: str) -> None:
        """If a call is a suspect, keep new calls of other lanes off this worker for a while."""
        if _is_suspect(call):
            steps = min(call.work.worker_deaths - SUSPECT_DEATHS, _MAX_GROWTH_STEPS)
            self._claims[call] = _Claim(worker, lane, self._now_s() + CLAIM_S * _CLAIM_GROWTH**steps)

    def _claimed_against(self, lane: str) -> set[str]:
        """Return the workers that other lanes have claimed. A suspect that waits for other tasks lets them run."""
        self._claims = {
            call: claim for call, claim in self._claims.items() if call.keys and claim.worker in self._lanes
        }
        return {
            claim.worker
            for call, claim in self._claims.items()
            if claim.lane != lane and self._now_s() < claim.until_s and (call.member is None or call.is_working)
        }

    def _other_calls(self, lane: str, worker: str) -> Iterator[Call]:
        for name, (member, calls) in self._lanes.get(worker, {}).items():
            if name != lane:
                yield from (call for call in calls.running_on(member) if call.is_working)


def _is_suspect(call: Call) -> bool:
    return call.work.worker_deaths >= SUSPECT_DEATHS
