"""Slots of lanes, places under concurrency keys and what limits count: what is taken, by whom, and the way back."""

from collections.abc import Iterator, Mapping

from wsaios.components.executor.limits.limiters import Limiters
from wsaios.components.executor.ordering.timings import Timings
from wsaios.components.executor.reservation import Reservation
from wsaios.components.executor.values import AWAITING
from wsaios.kernel.task import GRADES, Effective, Shard

Ref = tuple[int, int]


class Slots:
    """Who sits where. Taking and leaving are exact: every attempt leaves once, whatever is reported twice."""

    def __init__(self, timings: Timings) -> None:
        """`timings` is told what is taken and how long."""
        self.timings = timings
        self._limits: dict[str, int] = {}
        self._taken: dict[str, int] = {}
        self._graded: dict[str, list[int]] = {}
        self.reserved: dict[str, list[int]] = {}
        self._keys: dict[str, int] = {}
        self._key_limits: dict[str, list[int]] = {}
        self._reservations: dict[Ref, Reservation] = {}
        self.limiters = Limiters(self._reservations, timings.run_us)

    def limit(self, lane: str, slots: int, reserved: Mapping[str, int]) -> None:
        """Say how many slots a lane has, and how many of them are kept for a class of work and those above it."""
        self._limits[lane] = slots
        self._taken.setdefault(lane, 0)
        self.reserved.pop(lane, None)
        if any(reserved.values()):
            self.reserved[lane] = [reserved.get(name, 0) for name in GRADES]
            self._graded[lane] = graded = [0] * len(GRADES)
            for reservation in set(self._reservations.values()):
                graded[reservation.shard.grade] += reservation.lane == lane and not reservation.away

    def slots(self, lane: str) -> int:
        """How many slots the lane has."""
        return self._limits[lane]

    def free(self, lane: str, prefetch: int = 0) -> int:
        """How many slots of the lane are free, if it had `prefetch` more; never negative."""
        return max(0, self._limits[lane] + prefetch - self._taken[lane])

    def room(self, lane: str, grade: int) -> int:
        """How many free slots of the lane a class of work may take: those kept for classes above it are not for it."""
        free = self.free(lane)
        reserved = self.reserved.get(lane)
        if reserved is None:
            return free
        graded = self._graded[lane]
        return free - sum(max(0, reserved[above] - graded[above]) for above in range(grade + 1, len(GRADES)))

    def taken(self) -> int:
        """How many slots are taken over all lanes; not those of calls that stand aside."""
        return sum(self._taken.values())

    def key_taken(self, key: str) -> int:
        """How many attempts run under a concurrency key."""
        return self._keys.get(key, 0)

    def key_room(self, key: str, limit: int) -> int:
        """How many more may run under a concurrency key: the smallest limit counts, of those that run and this one."""
        return min(limit, *self._key_limits.get(key, ()), limit) - self.key_taken(key)

    def take(self, lane: str, shard: Shard, refs: list[Ref], options: Effective, now_us: int) -> None:
        """One slot for these attempts of a shard, and what they hold of limits."""
        size, taken = len(refs), self._taken[lane]
        reservation = Reservation(
            lane, shard, shard.concurrency_key, refs, size, size, options, now_us, taken >= self._limits[lane]
        )
        if self.timings.shares:
            reservation.charged = self.timings.began(lane, shard)
        self._taken[lane] = taken + 1
        if self.reserved and lane in self.reserved:
            self._graded[lane][shard.grade] += 1
        if reservation.key:
            self._keys[reservation.key] = self._keys.get(reservation.key, 0) + size
            self._key_limits.setdefault(reservation.key, []).append(options.concurrency_limit)
        for ref in refs:
            self._reservations[ref] = reservation
        if self.limiters.any:
            self.limiters.take(refs[0], now_us)

    def reservation(self, ref: Ref) -> Reservation | None:
        """Where an attempt sits, or None when it left or never sat."""
        return self._reservations.get(ref)

    def leave(self, ref: Ref, now_us: int | None, ran_us: int | None = None) -> Reservation | None:
        """An attempt is over for its engine; returns its seat the first time, None afterwards.

        `now_us` None: it never came to its engine, and nothing is measured by it. `ran_us` as in `Ended`.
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

    def stand(self, ref: Ref, *, aside: bool, now_us: int, why: int = AWAITING) -> None:
        """The call of an attempt stands aside or comes back; its place under a concurrency key stays taken.

        It is back when no reason is left. Who comes back sits at once, although the lane may then have more calls than
        slots until one of them leaves.
        """
        reservation = self._reservations.get(ref)
        if reservation is None:
            return
        was = reservation.away
        reservation.away = now = was | why if aside else was & ~why
        if self.limiters.any and (was ^ now) & AWAITING:
            self.limiters.stand(reservation, aside=aside)
        if bool(was) is bool(now):
            return
        if now:
            self._rose(reservation, now_us)
        reservation.since_us = now_us
        step = -1 if now else 1
        self._taken[reservation.lane] += step
        if reservation.lane in self.reserved:
            self._graded[reservation.lane][reservation.shard.grade] += step

    def _rose(self, reservation: Reservation, now_us: int) -> None:
        """What it had until now counts at once: it may come and go for hours."""
        reservation.used_us += max(0, now_us - reservation.since_us)
        more = reservation.used_us - reservation.charged
        if self.timings.shares and more > 0:
            reservation.charged += more
            self.timings.undo(reservation.lane, reservation.shard, -more)

    def inherit(self, old: "Slots") -> None:
        """Take over who sits, not how many may."""
        for ref in old:
            reservation = old.reservation(ref)
            if isinstance(reservation, Reservation):
                self._reservations[ref] = reservation
        for reservation in set(self._reservations.values()):
            self._taken[reservation.lane] = self._taken.get(reservation.lane, 0) + (not reservation.away)
            if reservation.lane in self.reserved:
                self._graded[reservation.lane][reservation.shard.grade] += not reservation.away
            reservation.charged = 0.0
            if reservation.turn is not None:
                reservation.turn.asked_us = None
            if reservation.key:
                self._keys[reservation.key] = self._keys.get(reservation.key, 0) + reservation.left
                self._key_limits.setdefault(reservation.key, []).append(reservation.options.concurrency_limit)
        if isinstance(old, Slots):
            self.limiters.inherit(old.limiters)
            self.timings.inherit(old.timings)
        self.limiters.recount()

    def __iter__(self) -> Iterator[Ref]:
        """Every attempt that sits."""
        return iter(self._reservations)

    def _count(self, reservation: Reservation, now_us: int | None, ran_us: int | None) -> None:
        """The seat is empty.

        Calls that were handed out ahead have had the slots together.
        """
        lane, used_us = reservation.lane, reservation.used_us
        if not reservation.away:
            slots, taken = self._limits[lane], self._taken[lane]
            self._taken[lane] = taken - 1
            if self.reserved and lane in self.reserved:
                self._graded[lane][reservation.shard.grade] -= 1
            if now_us is not None:
                held_us = now_us - reservation.since_us
                used_us += held_us * slots // taken if reservation.ahead and taken > slots else held_us
        if now_us is None:
            self.timings.undo(lane, reservation.shard, reservation.charged)
        else:
            own_us = used_us if ran_us is None else reservation.ran(now_us, ran_us)
            self.timings.ended(lane, reservation.shard, used_us, own_us, reservation.charged, now_us)
