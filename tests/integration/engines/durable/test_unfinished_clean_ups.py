"""A clean-up finishes, or its task says that it didn't."""

import asyncio
import threading
from contextlib import ExitStack, suppress

import pytest

from tests.integration.engines.durable import undoing
from tests.integration.engines.durable.conftest import LIMIT_S, in_state, suspended
from tests.integration.engines.durable.helpers import (
    advance,
    assert_nothing_follows,
    has_step,
    record_of,
)
from tests.polling import eventually
from wsaios import Context, GiveUp, LaneSpec, Scheduler, errors
from wsaios.cli.common.views import task_fields
from wsaios.clients import durable
from wsaios.engines.local.process.lane import ProcessLane
from wsaios.kernel.functions.clean_ups import UNFINISHED
from wsaios.scheduler.requests import ScanRecords
from wsaios.sdk.embedded.scheduler import view_of

SHORT_BACKOFF = {"backoff_initial_s": 0.01}
SLOW = [pytest.mark.slow, pytest.mark.regression]


def with_process_lane(tmp_path):
    lanes = {"process": LaneSpec("process", 1, "process")}
    return Scheduler(f"sqlite:///{tmp_path}/work.db", lanes=lanes, grace_s=0)


async def cancel_while_shipping(scheduler, log):
    task = await scheduler.submit("book", {"log": str(log)})
    await eventually(lambda: log.exists() and "ship" in log.read_text())
    await task.cancel()
    return task


@pytest.mark.parametrize("function", [undoing.coroutine, undoing.regular])
@pytest.mark.parametrize("lane", [{}, pytest.param({"lane": "process"}, marks=SLOW)])
async def test_a_failed_clean_up_is_recorded_and_not_retried(tmp_path, monkeypatch, function, lane):
    # On a busy machine, the pool could kill the worker before it has tried to clean up.
    monkeypatch.setattr(ProcessLane, "overdue", lambda *_: None)
    scheduler = with_process_lane(tmp_path)
    scheduler.add_handler("book", function, **lane, **SHORT_BACKOFF)
    log = tmp_path / "log"
    async with scheduler:
        task = await cancel_while_shipping(scheduler, log)
        (tmp_path / "released").touch()
        assert (await record_of(task)).kind == "failed"
    assert log.read_text().splitlines() == ["hold", "ship", "refund", "free failed"]


@pytest.mark.slow
@pytest.mark.regression
@pytest.mark.parametrize("function", [undoing.regular, undoing.ships_first])
async def test_a_kill_by_a_process_pool_is_recorded_and_shown(tmp_path, function):
    scheduler = with_process_lane(tmp_path)
    scheduler.add_handler("book", function, lane="process")
    async with scheduler:
        task = await cancel_while_shipping(scheduler, tmp_path / "log")
        record = await record_of(task)
        assert f"not run: {record.reason}" in "\n".join(task_fields(await task.status()))


async def test_a_clean_up_that_gives_up_in_the_first_step_is_recorded_until_its_task_is_replayed(scheduler):
    began = asyncio.Event()

    async def hold():
        began.set()
        await asyncio.Event().wait()

    def free():
        raise GiveUp("the seat service has closed")

    @scheduler.handler()
    async def book(context: Context):
        try:
            await context.step("hold", hold)
        except asyncio.CancelledError:
            if not replayed:
                free()
            raise

    replayed = False
    task = await scheduler.submit("book")
    await began.wait()
    await task.cancel()
    assert (await record_of(task)).kind == "failed"
    replayed = True
    began.clear()
    await scheduler.replay(task.id)
    # A cancellation before the function is back in its step would get a record of its own.
    await began.wait()
    await task.cancel()
    assert (await task.status()).unfinished_clean_up is None


async def test_a_record_is_deleted_with_its_task(scheduler, monkeypatch):
    @scheduler.handler(backoff_initial_s=1e6, backoff_max_s=1e6)
    async def book(context: Context):
        await context.step("hold", asyncio.sleep, 0)
        raise ConnectionError

    async def records_after_pruning():
        for _ in range(3):
            await scheduler._wiring.pruning.round(0)  # noqa: SLF001  # its rounds come every ten minutes
        return await view_of(scheduler).ask(ScanRecords(UNFINISHED, "", "", 10, descending=False))

    task = await scheduler.submit("book")
    await in_state(task, "retrying")
    await task.cancel()
    await record_of(task)
    assert await records_after_pruning()
    advance(monkeypatch, 30 * 86_400)
    # A commit moves the ledger's clock.
    await scheduler.pause("lane:thread")
    assert not await records_after_pruning()


def add_hanging_clean_up(scheduler, effects, **options):
    """Register a function that is cancelled in its own code, and whose clean-up hangs."""

    async def free():
        effects.append("free")
        await asyncio.Event().wait()

    @scheduler.handler(**options)
    async def book(context: Context):
        await context.step("hold", effects.append, "hold")
        try:
            effects.append("waiting")
            await asyncio.Event().wait()
        finally:
            await context.step("free", free)


@pytest.mark.slow
@pytest.mark.regression
async def test_a_clean_up_that_times_out_is_recorded(scheduler):
    effects = []
    add_hanging_clean_up(scheduler, effects, timeout_s=3, **SHORT_BACKOFF)
    task = await scheduler.submit("book")
    await eventually(lambda: "waiting" in effects)
    await task.cancel()
    assert ((await record_of(task)).kind, effects) == ("failed", ["hold", "waiting", "free"])


async def test_a_clean_up_that_a_shutdown_interrupts_is_recorded_after_the_restart(tmp_path):
    effects = []
    first = Scheduler(f"sqlite:///{tmp_path}/work.db", grace_s=0.01)
    add_hanging_clean_up(first, effects)
    async with first:
        task = await first.submit("book")
        await eventually(lambda: "waiting" in effects)
        await task.cancel()
        await eventually(lambda: "free" in effects)
    async with Scheduler(f"sqlite:///{tmp_path}/work.db", grace_s=0) as second:
        status = await eventually(lambda: second.status(task.id), lambda status: status.unfinished_clean_up)
    assert status.unfinished_clean_up.kind == "failed"


@pytest.mark.parametrize("times_out", [False, True])
async def test_a_clean_up_step_that_is_itself_cancelled_has_not_finished(scheduler, times_out):
    async def cancels_itself():
        raise asyncio.CancelledError

    async def free_in_time(context):
        async with asyncio.timeout(0.05):
            await context.step("free", asyncio.Event().wait)

    @scheduler.handler()
    async def book(context: Context):
        try:
            await context.step("hold", asyncio.sleep, 0)
            await context.step("ship", asyncio.Event().wait)
        finally:
            await (asyncio.create_task(free_in_time(context)) if times_out else context.step("free", cancels_itself))

    task = await scheduler.submit("book")
    await has_step(task, "hold")
    await task.cancel()
    assert (await record_of(task)).kind == "failed"


@pytest.mark.parametrize("place", ["before the block", "inside the block"])
async def test_a_retry_that_is_cancelled_before_it_gets_back_to_its_last_step_is_recorded(scheduler, place):
    stopped = asyncio.Event()

    async def stop_in_retry(context, here):
        if context.attempt > 1 and here == place:
            stopped.set()
            await asyncio.Event().wait()

    @scheduler.handler(**SHORT_BACKOFF)
    async def book(context: Context):
        await context.step("outer", context.step, "inner", int)
        await stop_in_retry(context, "before the block")
        try:
            await context.step("hold", int)
            await stop_in_retry(context, "inside the block")
        except asyncio.CancelledError:
            await context.step("free", int)
            raise
        raise ConnectionError

    task = await scheduler.submit("book", order_key="seat")
    await stopped.wait()
    await task.cancel()
    if place == "before the block":
        assert (await record_of(task)).kind == "not_run"
    else:
        await assert_nothing_follows(scheduler, task)
        await has_step(task, "free")


async def cancel_between_steps(scheduler, body, **options):
    """Run `body` in a regular function that is cancelled in `work`. Return the task and the steps that have run."""
    effects = []
    working = threading.Event()
    ended = threading.Event()

    @scheduler.handler(**SHORT_BACKOFF, **options)
    def order(context: Context):
        def step(name):
            context.blocking.step(name, run_step, name)

        def run_step(name):
            effects.append(name)
            if name == "failing":
                raise ConnectionError

        def work():
            working.set()
            # Reading `context.cancelled` would tell the journal that the function knows.
            while not context._call.cancelled:  # noqa: SLF001
                ended.wait(0.01)

        try:
            step("hold")
            body(context, step, work)
        except asyncio.CancelledError:
            step("undo")
            raise
        finally:
            ended.set()

    task = await scheduler.submit("order", order_key="seat")
    await eventually(working.is_set)
    await task.cancel()
    assert await asyncio.to_thread(ended.wait, LIMIT_S)
    return task, effects[1:]


def forward_steps(_context, step, work):
    work()
    step("charge")
    step("ship")


def child(context, _step, work):
    work()
    context.blocking.call("ship", "order")


def finally_block(_context, step, work):
    try:
        work()
    finally:
        step("stop")
        step("release")
    step("ship")


def with_block(_context, step, work):
    with ExitStack() as stack:
        stack.callback(step, "release")
        stack.callback(step, "stop")
        work()
    step("ship")


def except_block(_context, step, work):
    try:
        work()
        raise LookupError  # noqa: TRY301
    except LookupError:
        step("stop")
        step("release")
    step("ship")


def caught_failure(_context, step, work):
    work()
    with suppress(ConnectionError):
        step("failing")
    step("ship")


def hold_before_try(_context, step, work):
    work()
    step("reserve")
    try:
        step("print")
    finally:
        step("release")


def inner_steps(context, step, work):
    work()
    context.blocking.step("both", lambda: [step("reserve"), step("charge")])
    step("ship")


def own_check(context, step, work):
    work()
    if context.cancelled:
        step("stop")
        step("release")


@pytest.mark.parametrize(
    "body, expected",
    [
        (forward_steps, ["charge", "undo"]),
        (child, ["undo"]),
        (finally_block, ["stop", "undo"]),
        (with_block, ["stop", "undo"]),
        (except_block, ["stop", "release", "ship"]),
        (caught_failure, ["failing", "undo"]),
        (hold_before_try, ["reserve", "release", "undo"]),
        (inner_steps, ["reserve", "charge", "undo"]),
        (own_check, ["stop", "release"]),
    ],
)
@pytest.mark.parametrize("in_block", [False, True])
async def test_a_regular_function_that_is_cancelled_between_steps_runs_at_most_one_forward_step(
    scheduler, body, expected, in_block
):
    def body_in_block(context, step, work):
        with durable(context):
            body(context, step, work)

    _, effects = await cancel_between_steps(scheduler, body_in_block if in_block else body)
    assert effects == expected


def failure_in_finally(_context, step, work):
    try:
        work()
    finally:
        step("failing")


def last_step(_context, step, work):
    work()
    step("charge")


def fallback(_context, step, work):
    try:
        int("declined")
    except ValueError:
        work()
        step("charge")
        step("ship")


def no_further_step(_context, _step, work):
    work()


@pytest.mark.parametrize(
    "body, expected, kind",
    [
        (last_step, ["charge"], "not_run"),
        (fallback, ["charge", "ship"], "not_run"),
        (failure_in_finally, ["failing"], "not_run"),
        (finally_block, ["stop", "undo"], "not_run"),
        (no_further_step, [], "not_run"),
    ],
)
async def test_a_regular_function_that_goes_on_unaware_of_its_cancellation_is_recorded(scheduler, body, expected, kind):
    task, effects = await cancel_between_steps(scheduler, body)
    assert (effects, (await record_of(task)).kind) == (expected, kind)


def checks_and_raises(context, _step, work):
    work()
    if context.cancelled:
        raise LookupError


def should_stop(context):
    return context.cancelled


def checks_in_a_helper_and_raises(context, _step, work):
    work()
    if should_stop(context):
        raise LookupError


def checks_and_raises_before_finally(context, step, work):
    try:
        checks_and_raises(context, step, work)
    finally:
        step("release")


def converts_without_clean_up(context, _step, work):
    work()
    try:
        context.blocking.call("ship", "order")
    except asyncio.CancelledError as error:
        raise LookupError from error


@pytest.mark.parametrize(
    "body, expected",
    [
        (checks_and_raises, []),
        (checks_in_a_helper_and_raises, []),
        (checks_and_raises_before_finally, ["release"]),
        (converts_without_clean_up, []),
    ],
)
async def test_a_regular_function_may_end_with_an_exception_that_is_not_its_clean_ups(scheduler, body, expected):
    task, effects = await cancel_between_steps(scheduler, body)
    await assert_nothing_follows(scheduler, task)
    assert effects == expected


async def cancel_and_raise(scheduler, ending, *, has_step_to_undo):
    """Cancel a function that refunds outside a step and then ends as `ending` says. Return its task and effects."""
    effects = []

    @scheduler.handler(**SHORT_BACKOFF)
    async def book(context: Context):
        try:
            await context.step("charge", asyncio.sleep, 0)
            await context.step("ship", asyncio.Event().wait)
        except asyncio.CancelledError as error:
            effects.append("refund")
            if has_step_to_undo:
                await context.step("free", asyncio.sleep, 0)
            if ending == "from":
                raise LookupError from error
            if ending == "give up":
                raise GiveUp("stopped") from None
            if ending == "error":
                int("unrelated")
            if ending == "timeout":
                async with asyncio.timeout(0):
                    await asyncio.Event().wait()
            raise LookupError  # noqa: B904

    task = await scheduler.submit("book", order_key="seat")
    await has_step(task, "charge")
    await task.cancel()
    return task, effects


@pytest.mark.parametrize("has_step_to_undo", [False, True])
@pytest.mark.parametrize("ending", ["from", "give up"])
async def test_a_function_that_converts_its_cancellation_does_not_run_again(scheduler, ending, has_step_to_undo):
    task, effects = await cancel_and_raise(scheduler, ending, has_step_to_undo=has_step_to_undo)
    await assert_nothing_follows(scheduler, task)
    assert effects == ["refund"]


@pytest.mark.parametrize("has_step_to_undo", [False, True])
@pytest.mark.parametrize("ending", ["error", "timeout", "plain raise"])
async def test_a_clean_up_that_fails_outside_steps_is_recorded_and_not_retried(scheduler, ending, has_step_to_undo):
    task, effects = await cancel_and_raise(scheduler, ending, has_step_to_undo=has_step_to_undo)
    record = await record_of(task)
    assert (record.kind, record.clean_up_task, effects) == ("failed", None, ["refund"])


@pytest.mark.parametrize("body, expected", [(no_further_step, []), (failure_in_finally, ["failing"])])
async def test_a_running_function_with_nothing_to_undo_leaves_no_record(scheduler, capfd, body, expected):
    task, effects = await cancel_between_steps(scheduler, body, clean_up=False)
    await assert_nothing_follows(scheduler, task)
    assert effects == expected
    assert "clean-up" not in capfd.readouterr().err


async def test_a_function_without_a_clean_up_leaves_no_record_if_it_is_cancelled_after_an_orderly_restart(tmp_path):
    async def book(context: Context):
        await context.wait_for("paid")

    first, second = (Scheduler(f"sqlite:///{tmp_path}/work.db") for _ in range(2))
    first.add_handler("book", book)
    async with first:
        task = await first.submit("book", order_key="seat")
        await suspended(task)
    async with second:
        await second.cancel(task.id)
        second.add_handler("next", lambda: None)
        await (await second.submit("next", order_key="seat")).result(LIMIT_S)
        assert not await second.unfinished_clean_ups()


async def test_clean_up_must_be_a_boolean(scheduler):
    with pytest.raises(errors.InvalidInput, match="clean_up: must be True or False"):
        scheduler.add_handler("book", print, clean_up="no")


@pytest.mark.parametrize("repeats, expected", [(False, ["free"]), (True, ["free", "free"])])
async def test_a_cancellation_during_a_step_in_finally_cancels_that_step(scheduler, repeats, expected):
    effects = []

    async def free():
        effects.append("free")
        if len(effects) == 1:
            await asyncio.Event().wait()

    @scheduler.handler()
    async def book(context: Context):
        try:
            try:
                await context.step("hold", int)
            finally:
                await context.step("free", free)
                await context.step("notify", effects.append, "notify")
        except asyncio.CancelledError:
            if repeats:
                await context.step("free", free)
            raise

    task = await scheduler.submit("book", order_key="seat")
    await eventually(lambda: effects)
    await task.cancel()
    await assert_nothing_follows(scheduler, task)
    assert effects == expected
