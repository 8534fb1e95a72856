"""Accounting of the lane slots, concurrency keys and limits that running calls hold."""

from collections import Counter
from collections.abc import Iterator, Mapping

from wsaios.kernel.task import MODEL, PRIORITY_CLASSES, Effective, Shard
from wsaios.scheduler.components.executor.limits.limiters import Limiters
from wsaios.scheduler.components.executor.ordering.timings import Timings
from wsaios.scheduler.components.executor.reservation import Reservation
from wsaios.scheduler.components.executor.values import AWAITING, LENT

Ref = tuple[int, int]


class Slots:
    """Holds the reservations of all running calls. Each attempt is released once, even if its end is reported twice.

    Attributes:
        reserved: For each lane that reserves slots, the number reserved per priority class.
        limiters: The limits that the reservations count against.
        lent: By lane, the number of slots that waiting calls have lent to models. It has no zeros.
    """

    def __init__(self, timings: Timings) -> None:
        """Start with no lanes. Slot usage is reported to `timings`."""
        self.timings = timings
        self._limits: dict[str, int] = {}
        self._taken: dict[str, int] = {}
        self._taken_by_class: dict[str, list[int]] = {}
        self.reserved: dict[str, list[int]] = {}
        self.lent = Counter[str]()
        self._keys: dict[str, int] = {}
        self._key_limits: dict[str, list[int]] = {}
        self._reservations: dict[Ref, Reservation] = {}
        self.limiters = Limiters(self._reservations, timings.run_us)

    def limit(self, lane: str, slots: int, reserved: Mapping[str, int]) -> None:
        """Set the lane's number of slots, and how many are reserved for each priority class and those above it."""
        self._limits[lane] = slots
        self._taken.setdefault(lane, 0)
        self.reserved.pop(lane, None)
        if any(reserved.values()):
            self.reserved[lane] = [reserved.get(name, 0) for name in PRIORITY_CLASSES]
            self._taken_by_class[lane] = taken_by_class = [0] * len(PRIORITY_CLASSES)
            for reservation in set(self._reservations.values()):
                taken_by_class[reservation.shard.priority_class] += reservation.lane == lane and not reservation.away

    def slots(self, lane: str) -> int:
        """Return the lane's number of slots."""
        return self._limits[lane]

    def free(self, lane: str, prefetch: int = 0) -> int:
        """Return the lane's number of free slots, counting `prefetch` extra ones. Never negative."""
        return max(0, self._limits[lane] + prefetch - self._taken[lane])

    def room(self, lane: str, priority_class: int) -> int:
        """Return how many free slots the priority class may take, excluding those reserved for higher classes."""
        free = self.free(lane)
        reserved = self.reserved.get(lane)
        if reserved is None:
            return free
        taken_by_class = self._taken_by_class[lane]
        return free - sum(
            max(0, reserved[above] - taken_by_class[above])
            for above in range(priority_class + 1, len(PRIORITY_CLASSES))
        )

    def room_beside_lent(self, lane: str, priority_class: int) -> int:
        """Return how many calls other than those of models can start at least, without taking a lent slot."""
        room = self.room(lane, priority_class) - self.lent[lane]
        if room > 0:
            return room
        running = (call for call in set(self._reservations.values()) if call.lane == lane and not call.away)
        model_calls = sum(call.shard.handler.startswith(MODEL) for call in running)
        return max(0, room + min(model_calls, self.lent[lane]))

    def taken(self) -> int:
        """Return the number of occupied slots in all lanes. Calls that released their slots do not count."""
        return sum(self._taken.values())

    def attempts(self) -> int:
        """Return the number of attempts that hold a reservation. Each row of a micro-batch is one."""
        return len(self._reservations)

    def shards(self, *, released: bool = True) -> Iterator[Shard]:
        """Yield the shard of each attempt that holds a reservation; with `released`, also if it gave up its slot."""
        return (reservation.shard for reservation in self._reservations.values() if released or not reservation.away)

    def key_taken(self, key: str) -> int:
        """Return how many attempts are running under the concurrency key."""
        return self._keys.get(key, 0)

    def key_room(self, key: str, limit: int) -> int:
        """Return how many more attempts may run under the concurrency key.

        The smallest of `limit` and the limits of the running calls applies.
        """
        return min(limit, *self._key_limits.get(key, ()), limit) - self.key_taken(key)

    def take(self, lane: str, shard: Shard, refs: list[Ref], options: Effective, now_us: int) -> None:
        """Reserve one slot, the concurrency key and the limit amounts for a call of these attempts."""
        size = len(refs)
        taken = self._taken[lane]
        reservation = Reservation(
            lane, shard, shard.concurrency_key, refs, size, size, options, now_us, taken >= self._limits[lane]
        )
        if self.timings.shares:
            reservation.charged = self.timings.began(lane, shard)
        self._taken[lane] = taken + 1
        if self.reserved and lane in self.reserved:
            self._taken_by_class[lane][shard.priority_class] += 1
        if reservation.key:
            self._count_key(reservation)
        for ref in refs:
            self._reservations[ref] = reservation
        if self.limiters.any:
            self.limiters.take(refs[0], now_us)

    def reservation(self, ref: Ref) -> Reservation | None:
        """Return the attempt's reservation, or None if it has none."""
        return self._reservations.get(ref)

    def leave(self, ref: Ref, now_us: int | None, ran_us: int | None = None) -> Reservation | None:
        """Release an attempt that the engine is done with. Return its reservation the first time, then None.

        Args:
            ref: The attempt.
            now_us: The current time, or None if the attempt never reached the engine; then no run time is recorded.
            ran_us: The call's run time, if the engine measured it.
        """
        reservation = self._reservations.pop(ref, None)
        if reservation is None:
            return None
        reservation.left -= 1
        if self.limiters.any:
            self.limiters.leave(reservation, now_us)
        if reservation.left == 0:
            self._count(reservation, now_us, ran_us)
        if reservation.key:
            self._keys[reservation.key] -= 1
            if reservation.left == 0:
                self._key_limits[reservation.key].remove(reservation.options.concurrency_limit)
            if not self._keys[reservation.key]:
                del self._keys[reservation.key], self._key_limits[reservation.key]
        return reservation

    def set_released(self, ref: Ref, *, released: bool, now_us: int, why: int = AWAITING) -> None:
        """Release the slot of a call for the reason `why` or, with `released=False`, clear that reason.

        The call keeps its concurrency key. Once no reason is left, it takes a slot again immediately, even if the lane
        then has more calls than slots until one finishes.
        """
        reservation = self._reservations.get(ref)
        if reservation is None:
            return
        was = reservation.away
        now = was | why if released else was & ~why
        self.limiters.set_waiting(reservation, away=now, blocked=reservation.blocked)
        if was == LENT:
            self.lent -= Counter([reservation.lane])
        if now == LENT:
            self.lent[reservation.lane] += 1
        if bool(was) is bool(now):
            return
        if now:
            self._accrue(reservation, now_us)
        reservation.since_us = now_us
        step = -1 if now else 1
        self._taken[reservation.lane] += step
        if reservation.lane in self.reserved:
            self._taken_by_class[reservation.lane][reservation.shard.priority_class] += step

    def set_overdue(self, ref: Ref) -> Reservation | None:
        """Record that a call runs on after its timeout, and return its reservation."""
        reservation = self._reservations.get(ref)
        if reservation is not None:
            reservation.overdue = True
        return reservation

    def release_key(self, reservation: Reservation) -> str:
        """Take its concurrency key from a call that has one row. Return the key, or "" if it holds none."""
        key = reservation.key
        reservation.key = ""
        if key:
            self._keys[key] -= 1
            self._key_limits[key].remove(reservation.options.concurrency_limit)
            if not self._keys[key]:
                del self._keys[key], self._key_limits[key]
        return key

    def retake_key(self, reservation: Reservation) -> bool:
        """Undo `release_key` if the key has room. Return whether the call may continue."""
        key = reservation.shard.concurrency_key
        if key and not reservation.key:
            if self.key_room(key, reservation.options.concurrency_limit) <= 0:
                return False
            reservation.key = key
            self._count_key(reservation)
        return True

    def _count_key(self, reservation: Reservation) -> None:
        self._keys[reservation.key] = self._keys.get(reservation.key, 0) + reservation.left
        self._key_limits.setdefault(reservation.key, []).append(reservation.options.concurrency_limit)

    def set_blocked(self, ref: Ref, *, blocked: bool) -> None:
        """Stop counting a call for its tenant while it awaits other tasks in its slot, or count it again."""
        reservation = self._reservations.get(ref)
        if reservation is not None:
            self.limiters.set_waiting(reservation, away=reservation.away, blocked=blocked)

    def _accrue(self, reservation: Reservation, now_us: int) -> None:
        """Charge the slot time used so far: a call may release and retake its slot for hours before it finishes."""
        reservation.used_us += max(0, now_us - reservation.since_us)
        more = reservation.used_us - reservation.charged
        if self.timings.shares and more > 0:
            reservation.charged += more
            self.timings.undo(reservation.lane, reservation.shard, -more)

    def inherit(self, old: "Slots") -> None:
        """Take over the reservations, rate usage and timings of a previous executor, but not its capacities."""
        for ref in old:
            reservation = old.reservation(ref)
            if isinstance(reservation, Reservation):
                self._reservations[ref] = reservation
        for reservation in set(self._reservations.values()):
            self._taken[reservation.lane] = self._taken.get(reservation.lane, 0) + (not reservation.away)
            if reservation.lane in self.reserved:
                self._taken_by_class[reservation.lane][reservation.shard.priority_class] += not reservation.away
            if reservation.away == LENT:
                self.lent[reservation.lane] += 1
            reservation.charged = 0.0
            if reservation.turn is not None:
                reservation.turn.asked_us = None
            if reservation.key:
                self._count_key(reservation)
        if isinstance(old, Slots):
            self.limiters.inherit(old.limiters)
            self.timings.inherit(old.timings)
        self.limiters.recount()

    def __iter__(self) -> Iterator[Ref]:
        """Iterate over all attempts that hold a reservation."""
        return iter(self._reservations)

    def _count(self, reservation: Reservation, now_us: int | None, ran_us: int | None) -> None:
        """Free the slot of a finished call and record its run time.

        Prefetched calls shared the lane's slots, so their slot time is scaled down in proportion.
        """
        lane = reservation.lane
        used_us = reservation.used_us
        if not reservation.away:
            slots = self._limits[lane]
            taken = self._taken[lane]
            self._taken[lane] = taken - 1
            if self.reserved and lane in self.reserved:
                self._taken_by_class[lane][reservation.shard.priority_class] -= 1
            if now_us is not None:
                held_us = now_us - reservation.since_us
                used_us += held_us * slots // taken if reservation.ahead and taken > slots else held_us
        elif reservation.away == LENT:
            self.lent -= Counter([lane])
        if now_us is None:
            self.timings.undo(lane, reservation.shard, reservation.charged)
        else:
            own_us = used_us if ran_us is None else reservation.ran(now_us, ran_us)
            self.timings.ended(lane, reservation.shard, used_us, own_us, reservation.charged, now_us)
