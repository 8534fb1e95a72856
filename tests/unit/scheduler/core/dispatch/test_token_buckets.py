"""Token buckets, and what of a limit lasts when it or its owner changes."""

from collections.abc import Callable

import pytest

from tests.unit.scheduler.core.dispatch.limit_rig import SPECS, after, end, rig, task, tell, why
from tests.unit.scheduler.rig import Rig
from wsaios.definitions.limits import given
from wsaios.kernel.ports.engine import ProgressReport, Verdict
from wsaios.kernel.ports.events import Act, Reported, Scope, SetLimits
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec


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
    made.step(Reported(None, [ProgressReport(attempt.task, attempt.fence, used={"tokens": used})]))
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


@pytest.mark.parametrize("before", ["100000/d", "1000/s", "1000/s,burst=1000"])
@pytest.mark.parametrize("then", ["5/s", "5/s,burst=5"])
def test_what_was_taken_of_another_rate_holds_the_new_one_up_for_its_own_time_at_most(before: str, then: str) -> None:
    made = under(before)
    made.submit(*[task()] * 80)
    made.step(SetLimits(None, [given("handler:echo", [], [then], None)]))
    made.submit(task())
    assert [after(made, 0.5), after(made, 0.8)] == [80, 81]


def test_a_micro_batch_waits_until_the_bucket_has_enough_for_its_rows_and_worse_tasks_wait_with_it() -> None:
    made = rig(given("lane:default", [], ["tokens=15/s,burst=60"], None))
    rows = made.submit(*[task("rows", costs={"tokens": 10})] * 20)
    made.submit(task(priority=-9, costs={"tokens": 1}))
    after(made, 1)
    assert "enough is free in 3 s" in why(made, rows[6])
    for _ in range(14):
        after(made, 1)
    assert [len(work.attempts) for work in made.works] == [6, 6, 6, 2, 1]


@pytest.mark.parametrize("rate", ["usd=5/d", "usd=5/d,burst=5"])
def test_what_was_given_back_is_free_after_a_restart(rate: str) -> None:
    made = under(rate)
    made.submit(task(costs={"usd": 5}))
    (attempt,) = made.works[0].attempts
    made.step(Reported(None, [ProgressReport(attempt.task, attempt.fence, used={"usd": 1})]))
    end(made)
    made.restart()
    made.submit(*[task(costs={"usd": 1})] * 5)
    assert len(made.works) == 4


def test_a_service_that_asked_to_wait_is_left_alone_when_its_limit_is_changed() -> None:
    made = rig(given("handler:echo", [], [], ["start=1"]))
    made.submit(task(), task())
    end(made, verdict=Verdict.RETRY_AFTER, retry_after_s=600)
    made.step(SetLimits(None, [given("handler:echo", [], [], ["start=2"])]))
    assert after(made, 599) == 0
    assert after(made, 2) > 0


def test_rows_that_a_slow_bucket_has_enough_for_do_not_wait_for_more() -> None:
    made = rig(given("handler:rows", [], ["tokens=1000/d,burst=1000"], None))
    made.submit(task("rows", costs={"tokens": 700}))
    made.submit(task("rows", costs={"tokens": 100}), *[task("rows", costs={"tokens": 1})] * 7)
    assert sum(len(work.attempts) for work in made.works) == 9


def test_cancelled_rows_are_not_waited_for() -> None:
    made = rig(given("handler:rows", [], ["tokens=20/s,burst=80"], None))
    rows = made.submit(*[task("rows", costs={"tokens": 10})] * 16)
    made.step(*(Act(None, "cancel", Scope("task", number=row)) for row in rows[9:]))
    assert after(made, 0.6) == 2


@pytest.mark.parametrize("event", ["rebuilt", "changed"])
def test_calls_that_run_give_back_to_the_bucket_whatever_happened_meanwhile(event: str) -> None:
    rate = "tokens=1000/h,burst=1000"
    made = under(rate)
    for _ in range(10):
        made.submit(task(costs={"tokens": 100}))
        after(made, 0.001)
    if event == "rebuilt":
        made.rebuild()
    else:
        made.step(SetLimits(None, [given("handler:echo", ["50"], [rate], None)]))
    while made.works:
        (attempt,) = made.works[0].attempts
        made.step(Reported(None, [ProgressReport(attempt.task, attempt.fence, used={"tokens": 1})]))
        end(made)
    made.submit(task(costs={"tokens": 990}))
    assert len(made.works) == 1


def test_a_micro_batch_does_not_wait_for_what_is_held_for_a_delayed_call() -> None:
    made = rig(given("tenant:default", [], ["tokens=80/s,burst=80"], None))
    made.submit(task("far", costs={"tokens": 1}))
    made.submit(*[task("rows", costs={"tokens": 10})] * 8)
    tell(made)
    assert [len(work.attempts) for work in made.works] == [1, 7]


@pytest.mark.parametrize("rate", ["60/m,burst=10", "10/10s", "1/10s", "1/10s,burst=1"])
def test_time_wakes_those_who_leave_a_part_of_a_rate_to_one_that_waits_for_a_slot(rate: str) -> None:
    specs = (*SPECS, LaneSpec("other", 1), HandlerSpec("next", "other"))
    made = rig(given("tenant:default", [], [rate], None), specs=specs)

    def until_idle() -> None:
        wake_us = made.step().wake_us
        for _ in range(200):
            if wake_us is None:
                return
            made.now_us = wake_us
            wake_us = made.step().wake_us
        pytest.fail("it wakes for ever")

    made.submit(*[task()] * 10)
    after(made, 0.001)
    made.end()
    made.submit(task("far"), task("next"))
    until_idle()
    before = after(made, 2)
    made.submit(*[task()] * 40)
    until_idle()
    assert len(made.works) == before + 40


def test_one_that_waits_behind_a_delayed_call_does_not_keep_its_tenant_from_another_rate() -> None:
    made = rig(given("tenant:acme", [], ["1/s,burst=1"], None), given("handler:far", [], ["1/s,burst=1"], None))
    made.submit(task(tenant="acme"))
    end(made)
    made.submit(task("far", "acme"))
    made.submit(task("far"))
    tell(made)
    assert after(made, 2) == 1
    made.submit(task(tenant="acme"))
    assert [work.handler for work in made.works] == ["far", "echo"]
