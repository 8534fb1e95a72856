"""Messages that explain why a limit blocks a task."""

from wsaios.kernel.reports.views import about
from wsaios.kernel.tasks.limit import MILLION, TASKS, TOO_MUCH, shown
from wsaios.kernel.tasks.task import Effective
from wsaios.scheduler.components.executor.limits.limiter import Limiter, cost_of
from wsaios.scheduler.components.executor.limits.token_bucket import TokenBucket


def blocked_reason(limiter: Limiter, options: Effective, now_us: int) -> str:
    """Describe why the limit blocks a task with these options now; return "" if it does not."""
    if limiter.adaptive is not None and limiter.adaptive.closed_us > now_us:
        wait_s = (limiter.adaptive.closed_us - now_us) / MILLION
        return f"limit {limiter.name!r} is closed for {about(wait_s)} more: the service asked to wait"
    parts = [_describe_lack(limiter, options, unit, now_us) for unit in limiter.lacks(options, now_us)]
    return f"limit {limiter.name!r} {'; '.join(parts)}" if parts else ""


def behind_reason(limiter: Limiter, lack: str) -> str:
    """Describe a wait behind an earlier task; `lack` is what that task itself waits for."""
    reason = f"another task goes first under limit {limiter.name!r}"
    return f"{reason}, and is itself waiting: {lack}" if lack else reason


def oversized_reason(limiter: Limiter, options: Effective, unit: str) -> str:
    """Describe a task that needs more of a unit than the limit's total capacity."""
    capacity = limiter.capacity(unit)
    most = limiter.rates[unit].limit if capacity is None else capacity
    asked = dict(options.resources)[unit] if capacity is not None else cost_of(options, unit)
    return f"asks for {shown(asked)} {unit} of limit {limiter.name!r}, which has {shown(most)}: {TOO_MUCH}"


def _describe_lack(limiter: Limiter, options: Effective, unit: str, now_us: int) -> str:
    capacity = limiter.capacity(unit)
    if unit == TASKS:
        learned = limiter.adaptive is not None and limiter.most == limiter.adaptive.allowed
        return f"allows {limiter.most} at a time{' (learned)' if learned else ''}, with {limiter.running} running"
    if capacity is not None:
        free = capacity - limiter.used.get(unit, 0)
        asked = dict(options.resources)[unit]
        return f"has {shown(free)} of {shown(capacity)} {unit} left, and the task needs {shown(asked)}"
    rate = limiter.rates[unit]
    when_us = rate.when_us(max(1, cost_of(options, unit)), now_us)
    wait = "" if when_us is None else f"; enough is free in {about((when_us - now_us) / MILLION)}"
    if rate.held:
        wait = f"; {shown(rate.held)} held for calls that wait for a worker process{wait}"
    if isinstance(rate, TokenBucket):
        gains = f"gains {shown(rate.amount)} in {rate.per_us / MILLION:g} s"
        left = shown(rate.room(now_us) // 1000 * 1000)
        return f"has {left} of {shown(rate.limit)} {unit} in its bucket, which {gains}{wait}"
    used = shown(rate.limit - rate.held - rate.room(now_us))
    return f"allows {shown(rate.limit)} {unit} per {rate.per_us / MILLION:g} s, with {used} used{wait}"
