"""Which exceptions of a cancelled function are its way to stop, and which are failures of its clean-up."""

import asyncio
from contextlib import nullcontext, suppress

import pytest

from tests.unit.engines.invoke.stopping.calls import TASK, coroutine, failure_of, inside, raised, regular, stored
from wsaios import RetryAfter
from wsaios.engines.invoke.durable.errors import Origin, from_step
from wsaios.engines.invoke.durable.stopping.conversions import originals
from wsaios.kernel.functions.stop_report import EMPTY_REPORT, StopReport


def replacing(earlier, kind=LookupError):
    error = kind()
    error.__cause__ = earlier
    return error


def failed_operation():
    try:
        int("declined")
    except ValueError as error:
        return error


def followed_by_a_step(error):
    return from_step(error, Origin(TASK, (), final=True, handled=True))


def second_cancellation():
    return raised(asyncio.CancelledError(), during=asyncio.CancelledError())


@pytest.mark.parametrize(
    "make_error, is_stop",
    [
        (lambda: replacing(asyncio.CancelledError()), True),
        (lambda: replacing(second_cancellation()), True),
        (lambda: replacing(asyncio.CancelledError(), TimeoutError), True),
        (lambda: replacing(second_cancellation(), TimeoutError), False),
        (lambda: ExceptionGroup("", [replacing(asyncio.CancelledError())]), True),
        (lambda: raised(LookupError(), during=asyncio.CancelledError()), False),
        (lambda: raised(LookupError()), True),
        (lambda: followed_by_a_step(raised(LookupError())), True),
        (lambda: failure_of("pay"), False),
        (failed_operation, False),
        (LookupError, False),
    ],
)
async def test_the_exceptions_of_a_function_that_has_seen_its_cancellation(make_error, is_stop):
    call = regular()
    call.cancel()
    call.cancellation.tell_cancelled()
    assert call.cancellation.counts_as_stop(make_error()) is is_stop


async def test_a_raise_statement_is_no_stop_unless_the_function_has_seen_its_cancellation():
    call = coroutine()
    call.cancel()
    assert not call.cancellation.counts_as_stop(raised(LookupError()))
    await call.clean_up_step("free")
    assert call.cancellation.counts_as_stop(raised(LookupError()))


@pytest.mark.parametrize("is_clean_up_task", [False, True])
async def test_only_a_call_that_cleans_up_in_memory_may_replace_its_cancellation(is_clean_up_task):
    call = coroutine(is_clean_up_task=is_clean_up_task)
    call.status.cleaning_up = is_clean_up_task
    assert not call.cancellation.counts_as_stop(replacing(asyncio.CancelledError()))


@pytest.mark.parametrize(
    "steps, is_older, is_stop",
    [([], True, False), (["ship"], False, True), (["free"], True, True), (["free"], False, False)],
)
async def test_an_unaware_function_may_fail_before_its_clean_up_but_not_after(steps, is_older, is_stop):
    call = regular()
    call.cancel()
    for name in steps:
        await (call.step_while_handling(OSError(), name) if name == "free" else call.step(name))
    error = followed_by_a_step(OSError()) if is_older else OSError()
    assert call.cancellation.counts_as_stop(error) is is_stop


async def test_a_timeout_around_a_clean_up_step_is_a_failure_of_that_step():
    call = coroutine()
    call.cancel(in_step="pay")
    await call.clean_up_step("free")
    cancellation = asyncio.CancelledError()
    call.cancellation.note_cancelled_step("free", cancellation, is_late=True)
    timeout = replacing(cancellation, TimeoutError)
    assert not call.cancellation.counts_as_stop(timeout)
    assert call.report_of_failure(timeout) == StopReport(interrupted=("pay",), clean_up="failed")


def test_a_timeout_stands_for_an_earlier_exception_that_is_no_cancellation():
    earlier = raised(OSError(), during=asyncio.CancelledError())
    assert originals(replacing(earlier, TimeoutError)) == [earlier]


def test_exceptions_that_replace_each_other_stand_for_themselves():
    first = LookupError()
    first.__cause__ = replacing(first)
    assert originals(first) == [first]


def test_raise_from_none_replaces_the_exception_that_was_being_handled():
    cancellation = asyncio.CancelledError()
    error = raised(LookupError(), during=cancellation)
    error.__suppress_context__ = True
    assert originals(error) == [cancellation]


@pytest.mark.parametrize(
    "state, follows_cancellation, has_failed",
    [
        ("running", True, False),
        ("cancelled", False, False),
        ("cancelled", True, True),
        ("cleaning up", False, True),
        ("clean-up task", True, False),
    ],
)
async def test_an_exception_outside_steps_is_reported_without_a_position(state, follows_cancellation, has_failed):
    call = coroutine(is_clean_up_task=state == "clean-up task")
    if state != "running":
        call.cancel(in_step="pay")
    if state == "cleaning up":
        await call.clean_up_step("free")
    error = raised(OSError(), during=asyncio.CancelledError() if follows_cancellation else None)
    assert call.report_of_failure(error) == (StopReport(clean_up="failed") if has_failed else EMPTY_REPORT)


@pytest.mark.parametrize(
    "is_clean_up_task, is_cleaning_up, state, restarts",
    [
        (True, False, "failed", True),
        (True, False, "succeeded", False),
        (True, True, "failed", False),
        (False, False, "failed", False),
    ],
)
async def test_a_stored_failure_restarts_a_clean_up_task_before_its_clean_up(
    is_clean_up_task, is_cleaning_up, state, restarts
):
    call = coroutine(stored=stored("pay", state=state), is_clean_up_task=is_clean_up_task)
    await call.step("pay")
    call.status.cleaning_up = is_cleaning_up
    with pytest.raises(RetryAfter) if restarts else nullcontext():
        call.cancellation.restart_missed_clean_up(failure_of("pay"))


async def branch(call, error, *, handles=asyncio.CancelledError, is_cancelled=False, passes=0):
    """Run a clean-up step, and raise `error` after some passes of the event loop."""
    if is_cancelled:
        asyncio.current_task().cancel()
        with suppress(asyncio.CancelledError):
            await asyncio.sleep(0)
    await call.step_while_handling(handles(), "free")
    for _ in range(passes):
        await asyncio.sleep(0)
    raise error


async def failure_of_branches(call):
    try:
        await call.cancellation.finish_clean_up()
    except Exception as error:  # noqa: BLE001
        return error
    return None


@pytest.mark.parametrize(
    "options, is_raised", [({"is_cancelled": True}, True), ({"handles": GeneratorExit}, True), ({}, False)]
)
async def test_the_failure_of_an_ended_task_is_raised_if_the_function_may_not_have_seen_it(options, is_raised):
    call = coroutine()
    call.cancel(in_step="pay")
    failure = failure_of("free")
    await asyncio.gather(branch(call, failure, **options), return_exceptions=True)
    assert await failure_of_branches(call) is (failure if is_raised else None)


@pytest.mark.parametrize("has_begun, passes", [(True, 3), (True, 50), (False, 50)])
async def test_the_failure_of_a_task_that_outlasts_the_function_is_raised(has_begun, passes):
    call = coroutine()
    call.cancel(in_step="pay")
    await call.clean_up_step("stop")
    failure = failure_of("free")
    task = asyncio.create_task(branch(call, failure, passes=passes))
    if has_begun:
        await asyncio.sleep(0)
    assert await failure_of_branches(call) is failure
    assert task.done()


@pytest.mark.parametrize("make_error", [asyncio.CancelledError, lambda: replacing(asyncio.CancelledError())])
async def test_a_branch_may_end_with_its_cancellation_or_replace_it(make_error):
    call = coroutine()
    call.cancel(in_step="pay")
    await asyncio.gather(branch(call, make_error(), is_cancelled=True), return_exceptions=True)
    assert await failure_of_branches(call) is None


async def test_a_task_inside_a_step_is_left_to_that_step():
    call = coroutine()
    call.cancel(in_step="pay")
    with inside("undo"):
        await asyncio.gather(branch(call, failure_of("free"), is_cancelled=True), return_exceptions=True)
    assert await failure_of_branches(call) is None


async def test_a_suspended_function_does_not_wait_for_a_clean_up():
    call = coroutine()
    call.cancel(in_step="pay")
    call.is_task_cancelled = False
    await asyncio.gather(branch(call, failure_of("free"), is_cancelled=True), return_exceptions=True)
    call.status.connection.suspended = True
    assert await failure_of_branches(call) is None
