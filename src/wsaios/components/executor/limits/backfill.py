"""When a task that lacks something is expected to have it, and what others may take until then."""

from collections.abc import Callable, Iterable
from typing import Final

from wsaios.components.executor.limits.limiter import Limiter, LimitWait, cost_of
from wsaios.components.executor.reservation import Reservation
from wsaios.kernel.limit import TASKS
from wsaios.kernel.task import Effective

_NEVER_US: Final = 1 << 62
RunUs = Callable[[str], int]
"""How long calls of a handler have taken lately; 0: nobody knows."""


def shadow(limiter: Limiter, theirs: Effective, run_us: RunUs) -> tuple[int | None, dict[str, int]]:
    """When enough of what runs will have ended for such a task, and what is left beside it then, by unit.

    By how long the handlers of what runs have taken lately; None: of some nobody knows.
    """
    ends = sorted(
        (_ends_us(reservation, run_us), number, reservation) for number, reservation in enumerate(limiter.reservations)
    )
    free = {unit: most - limiter.used.get(unit, 0) for unit, most in limiter.capacities.items()}
    needs = {unit: amount for unit, amount in theirs.resources if unit in free}
    at_us = 0
    for end_us, _, reservation in ends:
        if all(free[unit] >= amount for unit, amount in needs.items()):
            break
        at_us = end_us
        for unit, amount in reservation.options.resources:
            if unit in free:
                free[unit] += amount
    left = {unit: amount - needs.get(unit, 0) for unit, amount in free.items()}
    return (None if at_us >= _NEVER_US else at_us), left


def lacked_until_us(limiter: Limiter, wait: LimitWait, theirs: Effective, now_us: int, run_us: RunUs) -> int:
    """Until when at least such a task, which waits for this limit, lacks something of it."""
    until_us = now_us if limiter.learner is None else max(now_us, limiter.learner.closed_us)
    for unit in limiter.lacks(theirs, now_us):
        rate = limiter.rates.get(unit)
        if rate is None:
            until_us = max(until_us, wait.promised_us or 0, first_end_us(limiter.reservations, now_us, run_us))
        elif (when_us := rate.when_us(max(1, cost_of(theirs, unit)), now_us)) is not None:
            until_us = max(until_us, when_us)
        else:
            # It is held for calls that wait for a worker: for as long again, for all that anybody knows.
            since_us = max(
                (reservation.since_us for reservation in limiter.reservations if reservation.delayed), default=now_us
            )
            until_us = max(until_us, 2 * now_us - since_us)
    return until_us


def first_end_us(reservations: Iterable[Reservation], now_us: int, run_us: RunUs) -> int:
    """When the first of these calls is expected to end; now, if there is none.

    One that takes longer than others of its handler, or was never seen, is taken to go on for as long as it has.
    """
    ends = (
        (reservation.since_us + run_us(reservation.shard.handler), reservation.since_us) for reservation in reservations
    )
    return min((end_us if end_us > now_us else 2 * now_us - since_us for end_us, since_us in ends), default=now_us)


def enough_for_both_us(limiter: Limiter, mine: Effective, theirs: Effective, now_us: int) -> int | None:
    """When the next rate that has too little for two such tasks has enough; None: none has too little.

    Of one that never has, a whole turn later: by then the other task may be expected to wait for as long again.
    """
    times = (
        rate.when_us(cost_of(mine, unit) + cost_of(theirs, unit), now_us) or rate.leaves_us(now_us)
        for unit, rate in limiter.rates.items()
        if cost_of(mine, unit)
    )
    return min((at_us for at_us in times if at_us > now_us), default=None)


def given_back(limiter: Limiter, now_us: int, over_us: int, by_us: int) -> set[str]:
    """Of which units a call that starts now and is over then has nothing any more at a later time."""
    units = {unit for unit, rate in limiter.rates.items() if rate.leaves_us(now_us) <= by_us}
    return units | {TASKS, *limiter.capacities} if over_us <= by_us else units


def _ends_us(reservation: Reservation, run_us: RunUs) -> int:
    took_us = run_us(reservation.shard.handler)
    return reservation.since_us + took_us if took_us else _NEVER_US
