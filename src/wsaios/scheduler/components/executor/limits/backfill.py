"""Backfilling estimates: when a blocked task can start, and what other tasks may use until then.

To *backfill* is to start a later task ahead of a blocked one without delaying it. `waiter_options` are the options of
the blocked task, and `options` those of the later one.
"""

from collections.abc import Callable, Iterable
from typing import Final

from wsaios.kernel.tasks.limit import TASKS
from wsaios.kernel.tasks.task import Effective
from wsaios.scheduler.components.executor.limits.limiter import Limiter, LimitWait, cost_of
from wsaios.scheduler.components.executor.reservation import Reservation

_NEVER_US: Final = 1 << 62
RunUs = Callable[[str], int]
"""Returns a handler's recent mean run time in µs, or 0 if it is unknown."""


def estimate_start(limiter: Limiter, waiter_options: Effective, run_us: RunUs) -> tuple[int | None, dict[str, int]]:
    """Estimate when a blocked task can start, and what is left of each resource once it has.

    That is when enough running calls will have finished, going by recent run times (the "shadow time" of EASY
    backfilling). The time is None if it depends on a handler whose run time is unknown.
    """
    ends = sorted(
        (_expected_end_us(reservation, run_us), number, reservation)
        for number, reservation in enumerate(limiter.reservations)
    )
    free = {unit: most - limiter.used.get(unit, 0) for unit, most in limiter.capacities.items()}
    needs = {unit: amount for unit, amount in waiter_options.resources if unit in free}
    at_us = 0
    for end_us, _, reservation in ends:
        if all(free[unit] >= amount for unit, amount in needs.items()):
            break
        at_us = end_us
        for unit, amount in reservation.options.resources:
            if unit in free:
                free[unit] += amount
    spare = {unit: amount - needs.get(unit, 0) for unit, amount in free.items()}
    return (None if at_us >= _NEVER_US else at_us), spare


def lacked_until_us(limiter: Limiter, wait: LimitWait, waiter_options: Effective, now_us: int, run_us: RunUs) -> int:
    """Estimate the earliest time at which this limit can let a waiting task start."""
    until_us = now_us if limiter.adaptive is None else max(now_us, limiter.adaptive.closed_us)
    for unit in limiter.lacks(waiter_options, now_us):
        rate = limiter.rates.get(unit)
        if rate is None:
            until_us = max(until_us, wait.promised_us or 0, first_end_us(limiter.reservations, now_us, run_us))
        elif (when_us := rate.when_us(max(1, cost_of(waiter_options, unit)), now_us)) is not None:
            until_us = max(until_us, when_us)
        else:
            # The amount is set aside for calls that wait for a worker. Assume that they wait as long again.
            since_us = max(
                (reservation.since_us for reservation in limiter.reservations if reservation.delayed), default=now_us
            )
            until_us = max(until_us, 2 * now_us - since_us)
    return until_us


def first_end_us(reservations: Iterable[Reservation], now_us: int, run_us: RunUs) -> int:
    """Estimate when the first of these calls finishes; return `now_us` if there are none.

    A call that is overdue, or whose handler has no measurement, is assumed to need as long again as it has run.
    """
    ends_us = []
    for reservation in reservations:
        usual_end_us = reservation.since_us + run_us(reservation.shard.handler)
        ends_us.append(usual_end_us if usual_end_us > now_us else 2 * now_us - reservation.since_us)
    return min(ends_us, default=now_us)


def enough_for_both_us(limiter: Limiter, options: Effective, waiter_options: Effective, now_us: int) -> int | None:
    """Return when to check again a rate that does not have enough for both tasks together, or None.

    That is the time at which it will have enough. If it never will, it is the time at which an amount taken now has
    expired, because the estimate of the other task's wait may have changed by then.
    """
    times = (
        rate.when_us(cost_of(options, unit) + cost_of(waiter_options, unit), now_us) or rate.expires_us(now_us)
        for unit, rate in limiter.rates.items()
        if cost_of(options, unit)
    )
    return min((at_us for at_us in times if at_us > now_us), default=None)


def units_freed_by(limiter: Limiter, now_us: int, ends_us: int, by_us: int) -> set[str]:
    """Return the units that a call running from `now_us` to `ends_us` no longer holds at `by_us`."""
    units = {unit for unit, rate in limiter.rates.items() if rate.expires_us(now_us) <= by_us}
    return units | {TASKS, *limiter.capacities} if ends_us <= by_us else units


def _expected_end_us(reservation: Reservation, run_us: RunUs) -> int:
    took_us = run_us(reservation.shard.handler)
    return reservation.since_us + took_us if took_us else _NEVER_US
