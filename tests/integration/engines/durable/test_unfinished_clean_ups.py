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
    clean_up_task_of,
    has_step,
    record_of,
)
from tests.polling import eventually
from wsaios import AsyncClient, Context, GiveUp, LaneSpec, Scheduler, errors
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
async def test_a_failed_clean_up_is_retried_without_repeating_any_other_step(tmp_path, monkeypatch, function, lane):
    # On a busy machine, the pool could kill the worker before it has tried to clean up.
    monkeypatch.setattr(ProcessLane, "overdue", lambda *_: None)
    scheduler = with_process_lane(tmp_path)
    scheduler.add_handler("book", function, **lane, **SHORT_BACKOFF)
    log = tmp_path / "log"
    async with scheduler:
        task = await cancel_while_shipping(scheduler, log)
        (tmp_path / "released").touch()
        await clean_up_task_of(scheduler, task)
        assert (await task.status()).unfinished_clean_up is None
    assert log.read_text().splitlines() == ["hold", "ship", "refund", "free failed", "free"]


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
    await scheduler.replay(task.id)
    await task.cancel()
    assert (await task.status()).unfinished_clean_up is None


async def test_task_show_advises_replaying_a_clean_up_task_that_has_failed(scheduler):
    @scheduler.handler(max_attempts=2, **SHORT_BACKOFF)
    async def book(context: Context):
        try:
            await context.step("hold", asyncio.sleep, 0)
            await context.step("ship", asyncio.Event().wait)
        finally:
            await context.step("free", int, "not a number")

    task = await scheduler.submit("book")
    await has_step(task, "hold")
    await task.cancel()
    record = await record_of(task)
    assert f"wsaios task replay {record.clean_up_task}" in "\n".join(task_fields(await task.status()))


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


async def test_a_clean_up_that_fails_after_its_gather_has_returned_is_retried(scheduler):
    effects = []

    async def free():
        effects.append("free")
        if effects.count("free") == 1:
            raise ConnectionError

    async def book_seat(context):
        try:
            await context.step("hold", effects.append, "hold")
            await context.step("ship", asyncio.Event().wait)
        finally:
            await context.step("free", free)

    @scheduler.handler(**SHORT_BACKOFF)
    async def book(context: Context):
        await asyncio.gather(context.wait_for("never"), book_seat(context))

    task = await scheduler.submit("book")
    await has_step(task, "hold")
    await task.cancel()
    await has_step(task, "free")
    assert effects == ["hold", "free", "free"]


async def test_the_steps_inside_a_replayed_step_are_not_missed(scheduler):
    @scheduler.handler()
    async def book(context: Context):
        await context.step("outer", context.step, "inner", asyncio.sleep, 0)
        await context.wait_for("approval")

    task = await scheduler.submit("book")
    await has_step(task, "outer/inner")
    await suspended(task)
    await task.cancel()
    await clean_up_task_of(scheduler, task)
    assert (await task.status()).unfinished_clean_up is None


def add_hanging_clean_up(scheduler, effects, **options):
    """Register a function that is cancelled in its own code, and whose clean-up hangs the first time."""

    async def free():
        effects.append("free")
        if effects.count("free") == 1:
            await asyncio.Event().wait()

    @scheduler.handler(**options)
    async def book(context: Context):
        await context.step("hold", effects.append, "hold")
        try:
            if "waiting" not in effects:
                effects.append("waiting")
            await asyncio.Event().wait()
        finally:
            await context.step("free", free)


@pytest.mark.slow
@pytest.mark.regression
async def test_a_clean_up_that_times_out_is_retried(scheduler):
    effects = []
    add_hanging_clean_up(scheduler, effects, timeout_s=3, **SHORT_BACKOFF)
    task = await scheduler.submit("book")
    await eventually(lambda: "waiting" in effects)
    await task.cancel()
    await clean_up_task_of(scheduler, task)
    assert effects == ["hold", "waiting", "free", "free"]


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
    assert status.unfinished_clean_up.kind == "not_run"


@pytest.mark.parametrize("cancellations, missed", [(1, None), (2, ("free",))])
async def test_a_clean_up_step_that_is_itself_cancelled_has_not_finished(scheduler, cancellations, missed):
    tries = []

    async def free():
        tries.append("free")
        if len(tries) <= cancellations:
            raise asyncio.CancelledError

    @scheduler.handler()
    async def book(context: Context):
        try:
            await context.step("hold", asyncio.sleep, 0)
            await context.step("ship", asyncio.Event().wait)
        finally:
            await context.step("free", free)

    task = await scheduler.submit("book")
    await has_step(task, "hold")
    await task.cancel()
    await clean_up_task_of(scheduler, task)
    record = (await task.status()).unfinished_clean_up
    assert (len(tries), record and record.steps) == (2, missed)


@pytest.mark.parametrize(
    "steps_after_deploy, missed",
    [
        (["hold", "charge"], None),
        (["charge"], ("hold",)),
        (["hold", "check", "charge"], ("charge", "approval")),
        (["hold", "charge", "check"], ("approval",)),
        ([], ()),
    ],
)
async def test_a_replay_that_stops_early_names_the_steps_that_it_missed(scheduler, steps_after_deploy, missed):
    steps = ["hold", "charge"]
    effects = []

    @scheduler.handler()
    async def book(context: Context):
        for name in steps:
            await context.step(name, effects.append, name)
        if steps:
            await context.wait_for("approval")

    task = await scheduler.submit("book")
    await has_step(task, "charge")
    await suspended(task)
    steps[:] = steps_after_deploy
    await task.cancel()
    await clean_up_task_of(scheduler, task)
    record = (await task.status()).unfinished_clean_up
    assert (record and record.steps) == missed
    assert effects == ["hold", "charge"]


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
        (finally_block, ["stop", "release", "undo"]),
        (with_block, ["stop", "release", "undo"]),
        (except_block, ["stop", "release", "undo"]),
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


def checks_and_fails(context, step, work):
    work()
    if context.cancelled:
        step("stop")
        int("declined")


def no_further_step(_context, _step, work):
    work()


@pytest.mark.parametrize(
    "body, expected, kind",
    [
        (last_step, ["charge"], "not_run"),
        (fallback, ["charge", "ship"], "not_run"),
        (failure_in_finally, ["failing"], "failed"),
        (checks_and_fails, ["stop"], "failed"),
        (no_further_step, [], "not_run"),
    ],
)
async def test_a_regular_function_whose_clean_up_no_replay_can_find_is_recorded(scheduler, body, expected, kind):
    task, effects = await cancel_between_steps(scheduler, body)
    assert (effects, (await record_of(task)).kind) == (expected, kind)


def forward_step_fails(_context, step, work):
    try:
        work()
        step("failing")
    finally:
        step("release")


def own_code_fails(_context, step, work):
    try:
        work()
        int("declined")
    finally:
        step("release")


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


def converts_without_clean_up(_context, step, work):
    work()
    try:
        step("charge")
        step("ship")
    except asyncio.CancelledError as error:
        raise LookupError from error


@pytest.mark.parametrize(
    "body, expected",
    [
        (forward_step_fails, ["failing", "release"]),
        (own_code_fails, ["release"]),
        (checks_and_raises, []),
        (checks_in_a_helper_and_raises, []),
        (checks_and_raises_before_finally, ["release"]),
        (converts_without_clean_up, ["charge"]),
    ],
)
async def test_a_regular_function_may_end_with_an_exception_that_is_not_its_clean_ups(scheduler, body, expected):
    task, effects = await cancel_between_steps(scheduler, body)
    await assert_nothing_follows(scheduler, task)
    assert effects == expected


async def test_the_retry_of_a_regular_functions_clean_up_gets_the_result_of_its_last_step(scheduler):
    effects = []

    def free(seat):
        effects.append(f"free {seat}")
        if len(effects) == 1:
            raise ConnectionError

    def body(context, step, work):
        if not effects:
            work()
        seat = context.blocking.step("reserve", lambda: 7)
        try:
            step("print")
        finally:
            context.blocking.step("free", free, seat)

    task, _ = await cancel_between_steps(scheduler, body)
    await clean_up_task_of(scheduler, task)
    assert effects == ["free 7", "free 7"]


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


@pytest.mark.parametrize("has_cause", [False, True])
async def test_a_clean_up_task_that_raises_outside_a_step_is_retried(scheduler, has_cause):
    refunds = []

    @scheduler.handler(**SHORT_BACKOFF)
    async def book(context: Context):
        await context.step("hold", asyncio.sleep, 0)
        try:
            await context.wait_for("approval")
        except asyncio.CancelledError as error:
            if context.cancelled:
                refunds.append("tried")
                if len(refunds) == 1 and has_cause:
                    raise ConnectionError("the bank is down") from error
                if len(refunds) == 1:
                    raise ConnectionError("the bank is down")  # noqa: B904
            raise

    task = await scheduler.submit("book")
    await suspended(task)
    await task.cancel()
    await clean_up_task_of(scheduler, task)
    assert refunds == ["tried", "tried"]


async def in_executor(work):
    await asyncio.get_running_loop().run_in_executor(None, work)


async def cancel_outside_steps(scheduler, awaits, *, in_own_task):
    """Cancel a coroutine in `awaits`, and let its clean-up fail once. Return the task and the tries of the clean-up."""
    tries = []
    began = asyncio.Event()

    async def free():
        tries.append("free")
        if len(tries) == 1:
            raise ConnectionError

    @scheduler.handler(**SHORT_BACKOFF)
    async def book(context: Context):
        await context.step("hold", asyncio.sleep, 0)
        try:
            began.set()
            await awaits()
        finally:
            clean_up = context.step("free", free)
            await (asyncio.gather(clean_up) if in_own_task else clean_up)

    task = await scheduler.submit("book")
    await began.wait()
    await task.cancel()
    return task, tries


@pytest.mark.parametrize("in_thread", [asyncio.to_thread, in_executor])
async def test_a_failed_clean_up_is_not_retried_if_that_would_start_a_thread_again(scheduler, in_thread):
    released = threading.Event()
    try:
        task, tries = await cancel_outside_steps(scheduler, lambda: in_thread(released.wait), in_own_task=False)
        record = await record_of(task)
    finally:
        released.set()
    assert (record.kind, record.clean_up_task, tries) == ("failed", None, ["free"])


async def waits_in_a_group():
    async with asyncio.TaskGroup() as group:
        group.create_task(asyncio.Event().wait())


WAITS = [
    lambda: asyncio.sleep(LIMIT_S),
    lambda: asyncio.Queue().get(),
    lambda: asyncio.wait_for(asyncio.Event().wait(), LIMIT_S),
    lambda: asyncio.wait([asyncio.Future()]),
    waits_in_a_group,
]


@pytest.mark.parametrize("in_own_task", [False, True])
@pytest.mark.parametrize("awaits", WAITS)
async def test_a_failed_clean_up_is_retried_if_the_coroutine_was_only_waiting(scheduler, awaits, in_own_task):
    task, tries = await cancel_outside_steps(scheduler, awaits, in_own_task=in_own_task)
    await clean_up_task_of(scheduler, task)
    assert tries == ["free", "free"]


@pytest.mark.parametrize("body, expected", [(no_further_step, []), (failure_in_finally, ["failing"])])
async def test_a_running_function_with_nothing_to_undo_leaves_no_record(scheduler, capfd, body, expected):
    task, effects = await cancel_between_steps(scheduler, body, clean_up=False)
    await assert_nothing_follows(scheduler, task)
    assert effects == expected
    assert "clean-up" not in capfd.readouterr().err


@pytest.mark.usefixtures("no_parking")
async def test_a_suspended_function_with_nothing_to_undo_gets_no_clean_up_task_but_its_child_does(scheduler):
    @scheduler.handler()
    async def book(context: Context):
        try:
            await context.wait_for("paid")
        finally:
            await context.step("free", int)

    @scheduler.handler(clean_up=False)
    async def trip(context: Context):
        await context.call("flight", "book")

    async def both_are_suspended():
        return len(await scheduler.tasks(["pending"])) == 2

    task = await scheduler.submit("trip", order_key="seat")
    await eventually(both_are_suspended)
    await task.cancel()
    scheduler.add_handler("next", lambda: None)
    await (await scheduler.submit("next", order_key="seat")).result(LIMIT_S)
    assert [status.handler for status in await scheduler.tasks() if status.cleans_up] == ["book"]


@pytest.mark.parametrize("is_added_late", [False, True])
@pytest.mark.parametrize("options, clean_up_tasks", [([False], 0), ([False, True], 1)])
async def test_a_cancellation_without_a_scheduler_follows_the_last_schedulers_option(
    tmp_path, options, clean_up_tasks, is_added_late
):
    async def book(context: Context):
        await context.step("hold", int)
        await context.wait_for("paid")

    url = f"sqlite:///{tmp_path}/work.db"
    for clean_up in options:
        scheduler = Scheduler(url, grace_s=0)
        if not is_added_late:
            scheduler.add_handler("book", book, clean_up=clean_up)
        async with scheduler:
            if is_added_late:
                scheduler.add_handler("book", book, clean_up=clean_up)
            task = await scheduler.submit("book")
            await in_state(task, "pending")
    async with AsyncClient(url) as client:
        await client.cancel(task.id)
        assert len([status for status in await client.tasks() if status.cleans_up]) == clean_up_tasks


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
