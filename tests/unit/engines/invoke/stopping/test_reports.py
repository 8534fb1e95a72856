"""What a stopped call reports about its position and its clean-up."""

import asyncio
from unittest.mock import Mock

import pytest

from tests.unit.engines.invoke.stopping.calls import TASK, Call, coroutine, failure_of, regular, stored
from wsaios.engines.invoke.durable.errors import origins, report_of
from wsaios.engines.invoke.durable.stopping.catch_up import CatchUp
from wsaios.engines.invoke.durable.stopping.missed_steps import MissedSteps
from wsaios.kernel.functions.stop_report import EMPTY_REPORT, StopReport

INTERRUPTED = StopReport(interrupted=("pay",), clean_up="interrupted")


async def cleaning_up(call):
    call.cancel(in_step="pay")
    await call.clean_up_step("free")
    return call


async def test_a_timeout_of_the_functions_own_is_noted_on_its_exception_only():
    call = coroutine()
    timeout = asyncio.CancelledError()
    call.cancellation.note_cancelled_step("pay", timeout, is_late=False)
    assert report_of(origins(timeout, TASK)).interrupted == ("pay",)
    assert call.report() == StopReport(at_await=True, clean_up="none")


@pytest.mark.parametrize("stop", ["cancelled", "over", "suspended"])
async def test_a_stop_in_a_step_names_that_step(stop):
    call = coroutine()
    call.run.cancelled = stop != "over"
    call.status.connection.over = stop == "over"
    call.status.connection.suspended = stop == "suspended"
    call.cancellation.note_cancelled_step("pay", asyncio.CancelledError(), is_late=False)
    assert call.report() == StopReport(interrupted=("pay",), clean_up="left" if stop == "suspended" else "none")


@pytest.mark.parametrize("in_step", ["", "pay"])
async def test_a_call_that_is_still_replaying_leaves_its_clean_up(in_step):
    call = coroutine(stored=stored("hold", "pay"))
    await call.step("hold")
    call.cancel(in_step=in_step)
    assert call.report() == StopReport(between_steps=not in_step, clean_up="left")


@pytest.mark.parametrize("in_own_task", [False, True])
async def test_a_suspended_coroutine_stops_before_a_step_only_if_it_was_refused_that_step_itself(in_own_task):
    call = coroutine()
    call.status.connection.suspended = True
    call.cancel()
    await (asyncio.create_task(call.step("pay")) if in_own_task else call.step("pay"))
    assert call.report() == StopReport(before_step=not in_own_task, at_await=in_own_task, clean_up="left")


@pytest.mark.parametrize("in_step", ["", "pay"])
async def test_a_step_that_is_refused_after_the_function_knew_of_the_stop_is_no_position(in_step):
    call = regular()
    call.cancel(in_step=in_step)
    if not in_step:
        call.cancellation.tell_cancelled()
    call.status.connection.suspended = True
    await call.step("ship")
    assert call.report() == StopReport(interrupted=(in_step,) if in_step else (), clean_up="left")


@pytest.mark.parametrize(
    "make_call, is_told, expected",
    [
        (regular, False, StopReport(before_step=True, clean_up="none")),
        (regular, True, StopReport(clean_up="none")),
        (coroutine, False, StopReport(at_await=True, clean_up="tried")),
    ],
)
async def test_a_step_that_is_reached_after_a_pause(make_call, is_told, expected):
    call = make_call()
    call.is_task_cancelled = False
    call.cancel()
    if is_told:
        call.cancellation.tell_cancelled()
    await asyncio.create_task(call.step("ship"))
    assert call.report() == expected


async def test_a_coroutine_that_swallows_its_cancellation_has_tried_no_clean_up():
    call = coroutine()
    await call.step("hold")
    call.cancel()
    await call.step("ship")
    assert call.report() == StopReport(at_await=True, clean_up="none")


@pytest.mark.parametrize("has_returned, is_told", [(True, False), (True, True), (False, False)])
async def test_a_regular_function_that_returns_unaware_reports_nothing(has_returned, is_told):
    call = regular()
    call.cancellation.tell_cancelled()
    call.cancel()
    if is_told:
        call.cancellation.tell_cancelled()
    if has_returned:
        call.cancellation.note_returned()
    assert call.report() == (EMPTY_REPORT if has_returned and not is_told else StopReport(clean_up="none"))


@pytest.mark.parametrize("has_returned", [False, True])
@pytest.mark.parametrize("cancellations, is_interrupted", [(1, False), (2, True)])
async def test_a_second_cancellation_interrupts_a_clean_up_that_has_not_returned(
    cancellations, is_interrupted, has_returned
):
    root = Mock(spec=asyncio.Task)
    root.cancelling.return_value = 1
    call = await cleaning_up(Call(root))
    root.cancelling.return_value = cancellations
    if has_returned:
        call.cancellation.note_returned()
    assert call.report() == (INTERRUPTED if is_interrupted and not has_returned else EMPTY_REPORT)


async def test_a_clean_up_is_interrupted_only_by_the_end_of_its_own_connection():
    call = coroutine()
    call.status.connection.over = True
    await cleaning_up(call)
    assert call.report() == EMPTY_REPORT
    call.status.connection.over = True
    assert call.report() == INTERRUPTED


@pytest.mark.parametrize("is_clean_up_task", [False, True])
@pytest.mark.parametrize("is_caught", [False, True])
async def test_a_cancelled_clean_up_step_counts_unless_the_function_catches_that(is_caught, is_clean_up_task):
    call = await cleaning_up(coroutine(is_clean_up_task=is_clean_up_task))
    cancellation = asyncio.CancelledError()
    call.cancellation.note_cancelled_step("free", cancellation, is_late=True)
    call.cancellation.note_failed_clean_up(asyncio.CancelledError() if is_caught else cancellation)
    unfinished = StopReport(clean_up="partial", missed=("free",)) if is_clean_up_task else INTERRUPTED
    assert call.report() == (EMPTY_REPORT if is_caught else unfinished)


async def test_an_overdue_clean_up_has_failed_unless_it_returns():
    call = await cleaning_up(coroutine())
    call.run.overdue = True
    assert call.report() == StopReport(interrupted=("pay",), clean_up="failed")
    call.cancellation.note_returned()
    assert call.report() == EMPTY_REPORT


@pytest.mark.parametrize(
    "block, ending, progress",
    [
        ("", "returns", "unaware"),
        ("except", "returns", "unaware"),
        ("finally", "returns", ""),
        ("", "raises", ""),
        ("", "checks", "none"),
        ("except", "checks", ""),
    ],
)
async def test_a_regular_function_that_has_run_a_step_after_its_cancellation(block, ending, progress):
    call = regular()
    try:
        call.cancel()
        if block != "finally":
            await (call.step_while_handling(OSError(), "ship") if block else call.step("ship"))
    finally:
        if block == "finally":
            await call.step("free")
    if ending == "checks":
        call.cancellation.tell_cancelled()
    if ending != "raises":
        call.cancellation.note_returned()
    assert call.report() == StopReport(clean_up=progress)


async def test_a_last_forward_step_that_is_cancelled_is_where_a_retry_begins():
    call = regular()
    call.cancel()
    await call.step("ship")
    call.cancellation.note_cancelled_step("ship", asyncio.CancelledError(), is_late=True)
    await call.clean_up_step("free")
    assert call.report_of_failure(failure_of("free")).interrupted == ("ship",)


async def test_a_last_forward_step_that_a_pause_refuses_tells_the_function_of_the_stop():
    call = regular()
    call.is_task_cancelled = False
    call.cancel()
    await call.step("ship")
    call.cancellation.note_cancelled_step("ship", asyncio.CancelledError(), is_late=True)
    call.cancellation.note_returned()
    assert call.report() == StopReport(before_step=True, clean_up="none")


async def test_a_failed_clean_up_of_a_regular_function_begins_at_the_step_that_was_refused():
    call = regular()
    call.cancel()
    await call.step("ship", "call")
    await call.clean_up_step("free")
    assert call.report_of_failure(failure_of("free")) == StopReport(
        failed=("free",), before_step=True, clean_up="failed"
    )


async def test_a_failed_clean_up_has_no_position_if_it_began_unaware():
    call = regular()
    call.cancel()
    await call.step_while_handling(OSError(), "free")
    call.cancellation.note_cancelled_step("pay", asyncio.CancelledError(), is_late=False)
    assert call.report_of_failure(failure_of("free")) == StopReport(failed=("free",), clean_up="failed")


async def test_a_failed_clean_up_has_no_position_if_it_began_during_the_replay():
    call = await cleaning_up(coroutine(stored=stored("hold", "pay")))
    assert call.report_of_failure(failure_of("free")) == StopReport(failed=("free",), clean_up="failed")


async def cancellation_in(awaitable):
    task = asyncio.ensure_future(awaitable)
    await asyncio.sleep(0)
    task.cancel()
    try:
        await task
    except asyncio.CancelledError as cancellation:
        return cancellation
    raise AssertionError


async def own_work():
    await asyncio.get_running_loop().create_future()


@pytest.mark.parametrize("seen_by", ["step", "failure"])
@pytest.mark.parametrize(
    "awaits, is_position",
    [(lambda: asyncio.sleep(60), True), (lambda: asyncio.Event().wait(), True), (own_work, False)],
)
async def test_an_await_outside_steps_is_a_position_only_if_it_starts_no_work(awaits, is_position, seen_by):
    call = coroutine()
    call.cancel()
    cancellation = await cancellation_in(awaits())
    failure = failure_of("free")
    if seen_by == "step":
        await call.step_while_handling(cancellation, "free")
    else:
        await asyncio.create_task(call.step("free"))
        failure.__context__ = cancellation
    assert call.report_of_failure(failure).at_await is is_position


async def test_a_coroutine_that_was_refused_a_step_is_retried_from_there():
    call = coroutine()
    await call.step("hold")
    call.cancel()
    await call.step("ship")
    await call.clean_up_step("free")
    assert call.report_of_failure(failure_of("free")).before_step


@pytest.mark.parametrize("has_clean_up", [False, True])
async def test_a_call_names_the_stored_steps_that_an_added_step_kept_it_from_reaching(has_clean_up):
    call = coroutine(stored=stored("hold", "pay"))
    await call.step("hold")
    await call.step("added")
    call.cancel(in_step="added")
    if has_clean_up:
        await call.clean_up_step("free")
    assert (call.report().clean_up, call.report().missed) == ("partial", ("pay",))


async def test_a_paused_call_that_has_tried_its_clean_up_leaves_the_missed_steps_to_a_task():
    call = coroutine(stored=stored("pay"))
    call.is_task_cancelled = False
    await call.step("added")
    await cleaning_up(call)
    assert call.report() == StopReport(interrupted=("pay",), clean_up="tried")


@pytest.mark.parametrize(
    "steps, reached, ending, expected",
    [
        (["hold"], ["hold", "wait"], "cancelled", EMPTY_REPORT),
        (["hold"], ["hold"], "cancelled", StopReport(clean_up="partial", missed=("wait",))),
        ([], [], "cancelled", StopReport(clean_up="partial", missed=("wait",))),
        (["hold"], ["hold", "wait"], "returned", StopReport(clean_up="partial")),
        (["hold"], ["hold", "wait"], "failed", StopReport(at_await=True, clean_up="none")),
    ],
)
async def test_a_clean_up_task_must_get_back_to_where_the_function_stopped(steps, reached, ending, expected):
    call = coroutine(stored=stored(*steps), begun=["wait"], is_clean_up_task=True)
    for name in reached:
        await call.step(name)
    call.status.cleaning_up = ending == "cancelled"
    if ending == "returned":
        call.cancellation.note_returned()
    assert call.report() == expected


def test_a_begun_step_that_only_the_clean_up_reaches_does_not_show_that_the_replay_got_back():
    missed = MissedSteps(stored("book/hold"), ["free", "pay"])
    missed.note_reached("book", is_cleaning_up=False)
    missed.note_reached("free", is_cleaning_up=True)
    assert (missed.names(expects_begun=True), missed.names(expects_begun=False)) == (("pay",), ())


def test_a_replay_is_behind_until_it_gets_every_step_of_the_last_commit():
    hold, pay = stored("hold", "pay")
    _, inner = stored("hold", "book/seat")
    [book] = stored("book")
    catch_up = CatchUp()
    assert catch_up.is_behind()
    catch_up.expect([hold, pay, inner])
    catch_up.reached(pay)
    assert catch_up.is_behind()
    catch_up.reached(book)
    assert not catch_up.is_behind()


def test_reaching_one_of_several_begun_steps_shows_that_the_replay_got_back():
    missed = MissedSteps([], ["pay", "insure"])
    missed.note_reached("pay", is_cleaning_up=False)
    assert missed.names(expects_begun=True) == ()
