"""When a task that waits will start, as far as the core can guess."""

import pytest

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.engine import Ended, Prefetch, Verdict, Yielded
from wsaios.kernel.ports.events import Reported
from wsaios.kernel.ports.ledger import LAST, TaskView
from wsaios.kernel.tasks.limit import amounts
from wsaios.kernel.tasks.stage import Stage
from wsaios.kernel.tasks.task import PRIORITY_CLASSES, HandlerSpec, LaneSpec, NewTask, Options
from wsaios.scheduler.service.inspection.explain import parked
from wsaios.scheduler.service.inspection.explain_start import meets_deadline, starts_in_s

BULK, DEFAULT, INTERACTIVE = range(len(PRIORITY_CLASSES))
SECOND_US = 1_000_000


def lane_rig(slots: int, reserved: dict[str, int] | None = None) -> Rig:
    """Calls of its lane have taken a second."""
    rig = Rig([LaneSpec("default", slots, reserved=reserved or {}), HandlerSpec("echo", "default")])
    rig.submit(NewTask("echo", b"{}"))
    rig.now_us += SECOND_US
    rig.end()
    return rig


def guess(rig: Rig, ahead: int, priority_class: int = DEFAULT) -> float | None:
    return starts_in_s(rig.core, "default", priority_class, ahead, LAST, rig.now_us)


@pytest.mark.parametrize("before, seconds", [("slow", 10.0), ("quick", 0.1)])
def test_tasks_ahead_are_estimated_by_the_duration_of_their_own_handler(before: str, seconds: float) -> None:
    rig = Rig([LaneSpec("default", 1), HandlerSpec("slow", "default"), HandlerSpec("quick", "default")])
    for handler, took_us in (("slow", SECOND_US), ("quick", SECOND_US // 100)):
        rig.submit(NewTask(handler, b"{}"))
        rig.now_us += took_us
        rig.end()
    rig.submit(*[NewTask(before, b"{}") for _ in range(10)])
    assert guess(rig, 9) == pytest.approx(seconds)


def test_a_quick_call_that_hangs_does_not_slow_down_the_guess_for_other_handlers() -> None:
    rig = Rig([LaneSpec("default", 2), HandlerSpec("slow", "default"), HandlerSpec("quick", "default")])
    for handler, took_us in (("slow", 10 * SECOND_US), ("quick", 1000)):
        rig.submit(NewTask(handler, b"{}"))
        rig.now_us += took_us
        rig.end()
    rig.submit(NewTask("quick", b"{}"), *[NewTask("slow", b"{}") for _ in range(9)])
    rig.now_us += 5 * SECOND_US
    assert guess(rig, 8) == pytest.approx(45, rel=0.1)


def test_there_is_no_estimate_before_a_call_has_ended() -> None:
    rig = Rig()
    rig.submit(NewTask("echo", b"{}"))
    assert guess(rig, 0) is None


def test_the_time_of_the_tasks_ahead_is_spread_over_all_slots() -> None:
    rig = lane_rig(2)
    assert guess(rig, 0) == pytest.approx(0.5)
    rig.submit(*[NewTask("echo", b"{}")] * 9)
    assert guess(rig, 0) == pytest.approx(0.5)
    assert guess(rig, 7) == pytest.approx(4.0)


def test_calls_that_run_for_longer_than_others_did_are_believed_to_go_on_like_that() -> None:
    rig = lane_rig(2)
    rig.submit(*[NewTask("echo", b"{}")] * 9)
    rig.now_us += SECOND_US // 2
    assert guess(rig, 0) == pytest.approx(0.5)
    rig.now_us += 4 * SECOND_US
    assert guess(rig, 0) == pytest.approx(4.5 / 2)
    assert guess(rig, 7) == pytest.approx(8 * 4.5 / 2)


def test_a_hanging_call_does_not_set_the_estimate_for_the_others() -> None:
    rig = lane_rig(4)
    rig.submit(NewTask("echo", b"{}"))
    rig.now_us += 1000 * SECOND_US
    rig.submit(*[NewTask("echo", b"{}")] * 9)
    assert guess(rig, 2) == pytest.approx(1.0, rel=0.01)


def test_a_call_that_released_its_slot_is_not_counted() -> None:
    rig = lane_rig(1)
    rig.submit(NewTask("echo", b"{}"))
    rig.submit(*[NewTask("echo", b"{}", priority=9)] * 2)
    (attempt,) = rig.works[0].attempts
    rig.step(Reported(None, [Yielded(attempt.task, attempt.fence)]))
    rig.now_us += 7 * SECOND_US
    (better,) = rig.works[1].attempts
    rig.step(Reported(None, [Ended(better.task, better.fence, Verdict.SUCCEEDED, b"1")]))
    # One that runs since now, in a lane whose calls took a second and seven; another one is suspended for seven.
    assert len(rig.works) == 3
    assert guess(rig, 0) == pytest.approx(4.0)


def test_slots_reserved_for_higher_classes_are_not_counted() -> None:
    rig = lane_rig(4, {"interactive": 2, "default": 1})
    assert guess(rig, 0, INTERACTIVE) == pytest.approx(0.25)
    assert guess(rig, 0, DEFAULT) == pytest.approx(0.5)
    assert guess(rig, 0, BULK) == pytest.approx(1.0)


def test_prefetched_calls_do_not_make_the_tasks_behind_them_late() -> None:
    rig = lane_rig(1)
    rig.step(Reported(None, [Prefetch("default", "echo", 9)]))
    rig.submit(*[NewTask("echo", b"{}")] * 20)
    assert rig.core.executor.slots.taken() == 10
    rig.now_us += 5 * SECOND_US
    # The one at work has been there for five times as long as others; nine are prefetched, and nine are ahead of it.
    assert guess(rig, 9) == pytest.approx(19 / ((1 / 5 + 9) / 10))


def test_a_deadline_is_for_all_handlers_that_a_task_goes_through() -> None:
    rig = Rig([LaneSpec("default", 2), HandlerSpec("clean", "default"), HandlerSpec("judge", "default")])
    for handler in ("clean", "judge"):
        rig.submit(NewTask(handler, b"{}"))
        rig.now_us += SECOND_US
        rig.end()
    soon_us = rig.now_us + 3 * SECOND_US // 2
    said = []
    for then in ((), (Stage("judge"),)):
        (number,) = rig.submit(NewTask("clean", b"{}", deadline_us=soon_us, then=then))
        task = rig.core.table.tasks[number]
        view = TaskView(rig.core.table.shards[task.shard], task)
        said.append(meets_deadline(rig.core, view, task, 0.0, rig.now_us))
    assert said == [True, False]


def test_the_resource_request_of_another_task_is_attributed_to_that_task() -> None:
    rig = Rig([LaneSpec("default", 9, resources={"gpu": 1.0}), HandlerSpec("embed", "default")])
    told = []
    for gpu in (1.0, 0.25, 0.25, 1.0):
        options = Options(resources=amounts({"gpu": gpu}))
        rig.submit(NewTask("embed", b"{}", options=options))
    for task in rig.core.table.tasks.values():
        view = TaskView(rig.core.table.shards[task.shard], task)
        told.append((parked(rig.core, view, task, rig.now_us) or ("", ""))[1])
    first = f"{encode(list(rig.core.table.tasks)[1])} is ahead of it and is waiting: "
    lack = "limit 'lane:default' has 0 of 1 gpu left, and the task needs 0.25"
    assert [said.partition(";")[0] for said in told[1:]] == [lack, lack, f"{first}{lack}"]
