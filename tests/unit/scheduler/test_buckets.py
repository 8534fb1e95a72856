"""Token buckets: a burst and then an even pace, whatever happens to the owner."""

from collections.abc import Callable

import pytest

from tests.unit.scheduler.rig import Rig
from tests.unit.scheduler.test_delays import after
from tests.unit.scheduler.test_limits import end, rig, task, why
from wsaios.kernel.engine import Noted
from wsaios.kernel.events import Reported, SetLimits
from wsaios.planning.limits import given


def under(rate: str) -> Rig:
    return rig(given("handler:echo", [], [rate], None))


def test_after_the_burst_the_core_wakes_once_for_each_start() -> None:
    made = under("60/m,burst=3")
    numbers = made.submit(*[task()] * 9)
    began_us = made.now_us
    assert "of 3 requests in its bucket, which gains 60 in 60 s; enough is free in" in why(made, numbers[3])
    for second in range(1, 6):
        assert len(made.works) == 2 + second
        made.now_us = made.step().wake_us or 0
        assert (made.now_us - began_us) / 1e6 == pytest.approx(second, abs=0.01)
        made.step()


@pytest.mark.parametrize("event", [Rig.restart, Rig.rebuild])
def test_a_new_owner_finds_the_bucket_as_empty_as_it_is(event: Callable[[Rig], None]) -> None:
    made = under("1/s,burst=10")
    made.submit(*[task()] * 10)
    while made.works:
        end(made)
    for _ in range(2):
        after(made, 2.1)
        event(made)
        made.submit(task("far"))
        end(made)
    made.submit(*[task()] * 10)
    assert len(made.works) == 4


@pytest.mark.parametrize("used, wait_s", [(0, 0), (60, 6), (250, 25)])
def test_what_was_not_used_goes_back_and_what_was_used_beyond_is_owed(used: int, wait_s: int) -> None:
    made = under("tokens=10/s,burst=100")
    made.submit(*[task(costs={"tokens": 100})] * 3)
    ((attempt,),) = (work.attempts for work in made.works)
    made.step(Reported(None, [Noted(attempt.task, attempt.fence, used={"tokens": used})]))
    end(made)
    if wait_s:
        assert after(made, wait_s - 0.1) == 0
        after(made, 0.2)
    assert len(made.works) == 1


@pytest.mark.parametrize("before, then", [("4/m", "4/m,burst=4"), ("4/m,burst=4", "4/m")])
def test_what_was_taken_stays_taken_when_one_kind_replaces_the_other(before: str, then: str) -> None:
    made = under(before)
    made.submit(*[task()] * 20)
    made.step(SetLimits(None, [given("handler:echo", [], [then], None)]))
    assert [after(made, 10), after(made, 55)] == [4, 8]
