"""Slot occupancy derived from dispatches and reports alone, compared with the core and the engine."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence

import msgspec

from tests.simulation.red import Check, require
from tests.simulation.scenario import limit_of
from wsaios.kernel.ports.engine import (
    AttemptRef,
    Ended,
    Freed,
    Prefetch,
    Report,
    Resumed,
    Returned,
    Work,
    WorkerLost,
    Yielded,
)
from wsaios.kernel.tasks.limit import Amounts
from wsaios.kernel.tasks.retry import SUSPECT_DEATHS
from wsaios.kernel.tasks.task import CALLBACK_HANDLER, PRIORITY_CLASSES, LaneSpec, Shard
from wsaios.scheduler.components.executor.slots import Slots
from wsaios.scheduler.core.dispatch.quarantine import TRIAL_US


class Call(msgspec.Struct, eq=False):
    """One work that takes a slot, with the attempts that it still holds; `deaths` of its owners it had seen before."""

    lane: str
    key: str
    left: set[AttemptRef]
    since_us: int
    shard: Shard
    resources: Amounts
    deaths: int
    aside: bool = False


class Occupancy:
    """The calls of the current owner; `yielded` counts those that gave their slots away since the last flight.

    `suspects` counts all that began although they had been in flight at several deaths of owners.
    """

    yielded = suspects = 0

    def __init__(self) -> None:
        self._calls: dict[AttemptRef, Call] = {}
        self._prefetch: dict[tuple[str, str], int] = {}
        self._max_prefetch: dict[tuple[str, str], int] = {}

    def forget(self) -> None:
        """Another core begins with nothing."""
        self._calls.clear()
        self.suspects = 0
        self._prefetch.clear()
        self._max_prefetch.clear()

    def take(self, work: Work, shard: Shard, resources: Amounts, deaths: int, now_us: int) -> None:
        """A work of a shard has taken a slot, and holds so much."""
        refs = {AttemptRef(attempt.task, attempt.fence) for attempt in work.attempts}
        call = Call(work.lane, shard.concurrency_key, refs, now_us, shard, resources, deaths)
        self.suspects += deaths >= SUSPECT_DEATHS
        self._calls.update(dict.fromkeys(refs, call))

    def hear(self, reports: Iterable[Report]) -> None:
        """Reports that a committed step has taken."""
        self.yielded = 0
        for report in reports:
            if isinstance(report, Yielded):
                call = self._calls.get(AttemptRef(report.task, report.fence))
                if call is not None:
                    call.aside = True
                    self.yielded += 1
            elif isinstance(report, Prefetch):
                name = report.lane, report.handler
                self._max_prefetch[name] = max(
                    self._max_prefetch.get(name, 0), self._prefetch.get(name, 0), report.rows
                )
                self._prefetch[name] = report.rows
            elif isinstance(report, WorkerLost):
                for ref in report.held:
                    self._leave(ref)
            elif isinstance(report, (Freed, Returned)) or (isinstance(report, Ended) and report.freed):
                self._leave(AttemptRef(report.task, report.fence))

    def taken(self) -> Counter[str]:
        """Slots taken by lane."""
        return Counter(call.lane for call in set(self._calls.values()) if not call.aside)

    def check_alone(self, works: Iterable[Work], now_us: int) -> None:
        """Suspects begin beside none that began of late but such, and as many as this owner has lived with."""
        begun = [self._calls[AttemptRef(each.task, each.fence)].deaths for work in works for each in work.attempts]
        if max(begun, default=0) < SUSPECT_DEATHS:
            return
        calls = set(self._calls.values())
        young = [call.deaths for call in calls if not call.aside and call.since_us > now_us - TRIAL_US]
        require(min(young) >= SUSPECT_DEATHS, Check.ALONE, "suspects run beside others: {}", young)
        alone = len(young) == 1 or max(young) == SUSPECT_DEATHS
        require(alone, Check.ALONE, "one that has ended its owner alone runs beside others: {}", young)
        lived = self.suspects - len(young)
        require(len(young) <= lived + 1, Check.ALONE, "{} suspects run together, {} did before", len(young), lived)

    def resume(self, resumed: Iterable[Resumed]) -> None:
        """Calls that yielded go on."""
        for ref, _ in resumed:
            call = self._calls.get(ref)
            if call is not None:
                require(call.aside, Check.SLOTS, "{} goes on and did not stop", ref)
                call.aside = False

    def room(self, lane: LaneSpec, priority_class: int) -> int:
        """How many slots of a lane a class of work may still take."""
        calls = [
            call.shard.priority_class for call in set(self._calls.values()) if call.lane == lane.name and not call.aside
        ]
        kept = [
            lane.reserved.get(PRIORITY_CLASSES[above], 0) - calls.count(above)
            for above in range(priority_class + 1, len(PRIORITY_CLASSES))
        ]
        return lane.slots - len(calls) - sum(max(0, each) for each in kept)

    def under(self, scope: str) -> Iterator[Call]:
        """The calls that a limit of a lane, handler, tenant or concurrency key counts."""
        return (call for call in dict.fromkeys(self._calls.values()) if scope in scopes(call.lane, call.shard))

    def keyed(self, key: str) -> int:
        """Attempts that run under a concurrency key."""
        return sum(call.key == key for call in self._calls.values())

    def silent(self, running: Sequence[AttemptRef], before_us: int) -> list[list[AttemptRef]]:
        """The attempts, call by call, that the engine does not know although they left before the time."""
        known = set(running)
        calls = [call for call in dict.fromkeys(self._calls.values()) if call.since_us < before_us]
        return [gone for call in calls if (gone := sorted(call.left - known))]

    def check(self, slots: Slots, lanes: Mapping[str, LaneSpec], running: Sequence[AttemptRef]) -> None:
        """The core counts as this does; what the engine runs of it sits somewhere."""
        taken = self.taken()
        for lane in lanes.values():
            free = max(0, lane.slots - taken[lane.name])
            require(
                slots.free(lane.name) == free,
                Check.SLOTS,
                "{}: the core has {} free, not {}",
                lane.name,
                slots.free(lane.name),
                free,
            )
        require(slots.taken() == taken.total(), Check.SLOTS, "the core has {} taken, not {}", slots.taken(), taken)
        for key in {call.key for call in self._calls.values() if call.key}:
            require(
                slots.key_taken(key) == self.keyed(key),
                Check.KEYS,
                "{}: {}, not {}",
                key,
                slots.key_taken(key),
                self.keyed(key),
            )
        for ref in running:
            call = self._calls.get(ref)
            require(call is None or ref in call.left, Check.SLOTS, "{} runs and its slot is free", ref)

    def check_room(self, work: Work, slots: int, rows: int, *, free: bool) -> bool:
        """What has just taken a slot found one, or may wait beyond them, where `rows` are a full work.

        `free`: it has no time to expire and no concurrency key, and was in flight at no death. True: it waits.
        """
        prefetch = self._max_prefetch.get((work.lane, work.handler), 0) // rows
        room = slots + (prefetch if free and not work.at_most_once else 0)
        taken = self.taken()[work.lane]
        require(taken <= room, Check.SLOTS, "{}: {} of {} and {} beyond", work, taken, slots, prefetch)
        return taken > slots

    def check_started(self, keys: Iterable[str]) -> None:
        """What has just started is within the limits of its keys."""
        self._max_prefetch = dict(self._prefetch)
        for key in keys:
            if key:
                require(
                    self.keyed(key) <= limit_of(key),
                    Check.KEYS,
                    "{}: {} of {}",
                    key,
                    self.keyed(key),
                    limit_of(key),
                )

    def _leave(self, ref: AttemptRef) -> None:
        call = self._calls.pop(ref, None)
        if call is not None:
            call.left.discard(ref)


def scopes(lane: str, shard: Shard) -> list[str]:
    """What a task is under a limit of; callbacks are under none of their tenant."""
    tenant = "" if shard.handler == CALLBACK_HANDLER else shard.tenant
    names = {"lane": lane, "handler": shard.handler, "tenant": tenant, "key": shard.concurrency_key}
    return [f"{kind}:{name}" for kind, name in names.items() if name]
