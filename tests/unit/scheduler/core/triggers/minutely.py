"""A schedule that is due every minute, and its times."""

from tests.unit.scheduler.rig import NOW_US
from wsaios.kernel.workflows.trigger import OnCron

MINUTE_US = 60_000_000
MINUTELY = OnCron("* * * * *", catch_up="all")


def minutes(count: int) -> list[int]:
    first = -(-NOW_US // MINUTE_US) * MINUTE_US
    return [first + number * MINUTE_US for number in range(count)]
