"""Which steps a stopped call may still begin."""

import asyncio
from unittest.mock import Mock

import pytest

from tests.unit.engines.invoke.stopping.calls import Call, coroutine, inside, raised, regular, stored
from wsaios.engines.invoke.durable import connection
from wsaios.engines.invoke.durable.chains import current_chain
from wsaios.engines.invoke.durable.order import let_others_react
from wsaios.kernel.functions.durable import StepRecord


def group_after_cancellation():
    return ExceptionGroup("", [raised(OSError(), during=asyncio.CancelledError())])


def member_raised_from_its_group():
    member = OSError()
    member.__context__ = ExceptionGroup("", [member])
    return member


@pytest.mark.parametrize(
    "make_error, may_begin",
    [
        (asyncio.CancelledError, True),
        (GeneratorExit, True),
        (group_after_cancellation, True),
        (member_raised_from_its_group, False),
        (OSError, False),
    ],
)
async def test_a_cancelled_coroutine_begins_steps_only_while_it_unwinds(make_error, may_begin):
    call = coroutine()
    await call.step("hold")
    call.cancel(in_step="pay")
    assert await call.step_while_handling(make_error(), "free") is may_begin


async def test_a_task_that_is_started_after_the_cancellation_may_begin_steps():
    call = coroutine()
    await call.step("hold")
    call.cancel(in_step="pay")
    assert await asyncio.create_task(call.step("free"))
    assert not await call.step("ship")


@pytest.mark.parametrize(
    "is_over, is_cancelled, may_begin", [(False, False, True), (True, False, False), (False, True, False)]
)
async def test_no_step_begins_once_a_suspension_is_granted(is_over, is_cancelled, may_begin):
    call = coroutine()
    call.status.connection.suspended = True
    call.status.connection.over = is_over
    call.run.cancelled = is_cancelled
    assert await call.clean_up_step("free") is may_begin


async def test_no_step_begins_while_a_test_restarts_the_function():
    call = coroutine()
    call.status.restarting = True
    assert not await call.step("pay")


async def test_only_inner_steps_begin_once_the_function_has_ended():
    call = coroutine()
    call.status.finishing = True
    assert not await call.step("pay")
    with inside("book"):
        assert await call.step("book/pay")


@pytest.mark.parametrize("is_task_cancelled, park_s", [(False, 60.0), (True, 0.0)])
async def test_a_clean_up_needs_the_schedulers_confirmation(is_task_cancelled, park_s):
    call = coroutine()
    call.is_task_cancelled = is_task_cancelled
    call.status.connection.park_s = park_s
    call.cancel(in_step="pay")
    assert not await call.clean_up_step("free")
    assert call.report().clean_up == "tried"


@pytest.mark.parametrize("takes_clean_up", [False, True])
@pytest.mark.parametrize("in_step", ["", "pay"])
async def test_a_replaying_call_leaves_its_clean_up_to_a_task_if_it_stopped_in_a_step(takes_clean_up, in_step):
    call = coroutine(stored=stored("hold", "pay"), takes_clean_up=takes_clean_up)
    await call.step("hold")
    call.cancel(in_step=in_step)
    assert await call.clean_up_step("free") is not (takes_clean_up and bool(in_step))


async def test_a_call_that_has_caught_up_runs_its_own_clean_up():
    steps = [*stored("hold"), StepRecord("pay (cancelled)", "step", "failed", ended_us=5)]
    steps.append(StepRecord("free", "step", "succeeded", ended_us=6, cleans_up=True))
    call = coroutine(stored=steps, takes_clean_up=True)
    await call.step("hold")
    call.cancel(in_step="ship")
    assert await call.clean_up_step("free")


async def test_a_replaying_regular_function_runs_no_forward_step():
    call = regular(stored=stored("hold", "pay"))
    call.cancel()
    assert not await call.step("hold")
    assert await call.step("free")


async def test_a_replaying_regular_function_finishes_the_block_that_it_has_begun():
    call = regular(stored=stored("hold", "pay"))
    call.cancel()
    try:
        assert await call.step_while_handling(OSError(), "stop")
    finally:
        assert await call.step("free")


async def test_a_replaying_coroutine_may_clean_up_in_a_new_task():
    call = coroutine(stored=stored("hold", "pay"))
    await call.step("hold")
    call.cancel()
    assert await asyncio.create_task(call.step("free"))


@pytest.mark.parametrize("kinds, expected", [(["step", "step", "step"], [True, False, True]), (["call"], [False])])
async def test_a_regular_function_runs_one_forward_step_and_then_gets_the_cancellation(kinds, expected):
    call = regular()
    call.cancel()
    assert [await call.step(f"step {number}", kind) for number, kind in enumerate(kinds)] == expected


async def test_a_regular_function_gets_the_cancellation_after_an_except_or_finally_block():
    after_except = regular()
    after_except.cancel()
    assert await after_except.step_while_handling(OSError(), "free")
    assert not await after_except.step("ship")

    after_finally = regular()
    try:
        after_finally.cancel()
    finally:
        assert await after_finally.step("stop")
        assert await after_finally.step("free")
    assert not await after_finally.step("ship")


async def test_the_last_forward_step_may_run_inner_steps_but_no_children():
    call = regular()
    call.cancel()
    await call.step("book")
    with inside("book"):
        assert await call.step("book/hold")
        assert await call.step("book/pay")
        assert not await call.step("book/ship", "call")
        call.status.restarting = True
        assert not await call.step("book/print")
    names = ("book", "book/hold", "booking")
    assert [call.cancellation.is_clean_up_step(name) for name in names] == [False, False, True]


async def test_the_steps_inside_a_clean_up_step_follow_the_rules_of_the_clean_up():
    call = regular()
    call.cancel(in_step="pay")
    with inside("free"):
        assert await call.step("free/refund", "call")


@pytest.fixture
def root(monkeypatch):
    """Stands in for a coroutine's own asyncio task."""
    monkeypatch.setattr(connection, "_CANCEL_S", 0)
    return Mock(spec=asyncio.Task)


async def test_a_clean_up_task_is_cancelled_once_and_then_begins_only_clean_up_steps(root):
    call = Call(root, is_clean_up_task=True)
    assert not call.cancellation.tell_cancelled()
    reached = asyncio.Event()

    async def branch():
        current_chain()
        await reached.wait()
        return await call.step("ship")

    other_branch = asyncio.create_task(branch())
    await let_others_react()
    for _ in range(2):
        with pytest.raises(asyncio.CancelledError):
            await call.cancellation.cancel_replay()
    reached.set()
    assert (root.cancel.call_count, call.cancellation.tell_cancelled(), await other_branch) == (1, True, False)


@pytest.mark.parametrize(
    "stops_early, reached, busy, is_cancelled",
    [
        (True, ["hold", "pay"], {}, True),
        (True, ["hold"], {}, False),
        (False, ["hold", "pay"], {}, False),
        (True, ["hold", "pay"], {"active": {"ship": "step"}}, False),
        (True, ["hold", "pay"], {"cleaning_up": True}, False),
        (True, ["hold", "pay"], {"finishing": True}, False),
    ],
)
async def test_a_clean_up_task_may_be_cancelled_after_its_last_stored_step(
    root, stops_early, reached, busy, is_cancelled
):
    call = Call(root, stored=stored("hold", "pay"), is_clean_up_task=True, stops_early=stops_early)
    for name in reached:
        await call.step(name)
    vars(call.status).update(busy)
    await let_others_react()
    await let_others_react()
    assert root.cancel.call_count == is_cancelled
    assert call.status.cleaning_up is (is_cancelled or "cleaning_up" in busy)


async def test_a_function_that_a_deploy_has_made_a_regular_one_is_not_cancelled_outside_steps():
    call = regular(stored=stored("hold"), is_clean_up_task=True, stops_early=True)
    await call.step("hold")
    await let_others_react()
    await let_others_react()
    assert not call.status.cleaning_up


@pytest.mark.parametrize("name", ["free", "/seats/7"])
async def test_steps_belong_to_the_clean_up_once_it_has_begun(name):
    call = coroutine()
    assert not call.cancellation.is_clean_up_step(name)
    call.cancel(in_step="pay")
    await call.clean_up_step(name)
    assert call.cancellation.is_clean_up_step(name)
