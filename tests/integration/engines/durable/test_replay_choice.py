"""A function that has gone on to further steps after its failure is replayed only if it's told what to keep."""

import asyncio
from contextlib import suppress
from functools import partial

import pytest
from typer.testing import CliRunner

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.polling import eventually
from wsaios import Context, errors
from wsaios.cli.batch.commands import batch as batch_commands
from wsaios.cli.task.commands import task as task_commands

QUICK_RETRIES = {"max_attempts": 3, "backoff_initial_s": 0.001}


class Shop:
    def __init__(self):
        self.effects = []
        self.failures_left = 1

    def note(self, text):
        if text == "ship" and self.failures_left:
            self.failures_left -= 1
            raise OSError("the warehouse is closed")
        self.effects.append(text)

    async def order(self, context):
        await context.step("charge", self.note, "charge")
        try:
            await context.step("ship", self.note, "ship")
        except OSError:
            await context.step("refund", self.note, "refund")
            raise


@pytest.fixture
def shop(scheduler):
    shop = Shop()

    @scheduler.handler(**QUICK_RETRIES)
    async def order(context: Context):
        await shop.order(context)

    @scheduler.handler(**QUICK_RETRIES)
    async def in_a_step(context: Context):
        await context.step("order", shop.order, context)

    @scheduler.handler(**QUICK_RETRIES)
    async def in_a_child(context: Context):
        await context.call("order", order)

    @scheduler.handler(**QUICK_RETRIES)
    async def in_a_row(context: Context):
        await context.call_many("orders", order, [{}])

    @scheduler.handler(**QUICK_RETRIES)
    async def after_gather(context: Context):
        await context.step("charge", shop.note, "charge")
        (error,) = await asyncio.gather(context.step("ship", shop.note, "ship"), return_exceptions=True)
        if error:
            await context.step("refund", shop.note, "refund")
            raise RuntimeError("refunded") from error

    @scheduler.handler(**QUICK_RETRIES)
    def blocking(context: Context):
        context.blocking.step("charge", shop.note, "charge")
        try:
            context.blocking.step("ship", shop.note, "ship")
        except OSError:
            context.blocking.step("refund", shop.note, "refund")
            raise

    return shop


async def failed(scheduler, handler):
    task = await scheduler.submit(handler)
    with pytest.raises(errors.TaskFailed):
        await task.result(LIMIT_S)
    return task


@pytest.mark.parametrize("handler", ["order", "in_a_step", "in_a_child", "in_a_row", "after_gather", "blocking"])
async def test_a_refunded_order_is_shipped_only_with_keep_steps(scheduler, shop, handler):
    task = await failed(scheduler, handler)
    assert (await task.status()).went_on_after_failure
    with pytest.raises(errors.NotPossible, match="to carry on, pass keep_steps=True; to start over, pass from_step"):
        await scheduler.replay(task.id)
    assert shop.effects == ["charge", "refund"]
    await scheduler.replay(task.id, keep_steps=True)
    await task.result(LIMIT_S)
    assert shop.effects == ["charge", "refund", "ship"]
    assert not (await task.status()).went_on_after_failure


@pytest.mark.parametrize("returned_by, sleeps", [("call_many", False), ("call_many", True), ("gather", True)])
async def test_a_refund_between_a_returned_error_and_raising_it_counts(scheduler, shop, returned_by, sleeps):
    @scheduler.handler(max_attempts=1)
    async def ship():
        shop.note("ship")

    @scheduler.handler(**QUICK_RETRIES)
    async def sell(context: Context):
        if returned_by == "call_many":
            (error,) = await context.call_many("parcels", ship, [{}], return_exceptions=True)
        else:
            (error,) = await asyncio.gather(context.step("ship", shop.note, "ship"), return_exceptions=True)
        if error:
            if sleeps:
                await context.sleep("pause", 0.001)
            await context.step("refund", shop.note, "refund")
            raise error

    task = await failed(scheduler, "sell")
    with pytest.raises(errors.NotPossible, match="went on to further steps"):
        await scheduler.replay(task.id)
    assert shop.effects == ["refund"]
    await scheduler.replay(task.id, keep_steps=True)
    await task.result(LIMIT_S)
    assert shop.effects == ["refund", "ship"]


@pytest.mark.parametrize("from_step", ["charge", ["ship", "charge"]])
async def test_starting_over_charges_again(scheduler, shop, from_step):
    task = await failed(scheduler, "order")
    await scheduler.replay(task.id, from_step=from_step)
    await task.result(LIMIT_S)
    assert shop.effects == ["charge", "refund", "charge", "ship"]


async def test_a_bulk_replay_skips_and_counts_such_tasks(scheduler, shop, caplog):
    task = await failed(scheduler, "order")
    assert await scheduler.replay("all") == 0
    assert "skipped 1 task that went on to further steps" in caplog.text
    assert await scheduler.replay("all", keep_steps=True) == 1
    await task.result(LIMIT_S)


@pytest.mark.parametrize("before", ["a caught step", "a caught child", "a sleep"])
async def test_other_failures_need_no_option(scheduler, shop, before):
    shop.failures_left = 1 if before == "a sleep" else 2

    @scheduler.handler(max_attempts=1)
    async def deliver(context: Context):
        with suppress(OSError, errors.TaskFailed):
            if before == "a caught step":
                await shop.order(context)
            elif before == "a caught child":
                await context.call("order", "order")
        try:
            await context.step("deliver", shop.note, "ship")
        except OSError:
            if before == "a sleep":
                await context.sleep("pause", 0.001)
            raise

    task = await failed(scheduler, "deliver")
    await scheduler.replay(task.id)
    await task.result(LIMIT_S)
    assert shop.effects.count("ship") == 1


async def test_the_commands_take_the_answer(scheduler, shop):
    async def run(app, *words):
        return await asyncio.to_thread(CliRunner().invoke, app, ["replay", *words, "--ledger", scheduler.url])

    shop.failures_left = 2
    task = await failed(scheduler, "order")
    batch = await scheduler.submit_many("order", [{}])
    await batch.wait(LIMIT_S)
    assert "pass --keep-steps; to start over, pass --from" in (await run(task_commands, task.id)).stderr
    assert "skipped 1 task that went on" in (await run(batch_commands, batch.id)).stdout
    shop.effects.clear()
    await run(task_commands, task.id, "--from", "ship", "--from", "charge")
    await task.result(LIMIT_S)
    await run(batch_commands, batch.id, "--keep-steps")
    await batch.wait(LIMIT_S)
    assert shop.effects == ["charge", "ship", "ship"]


@pytest.mark.parametrize("is_row", [False, True])
async def test_starting_over_renews_the_keys_of_the_succeeded_steps_that_run_again(scheduler, is_row):
    keys = {"reserve": [], "charge": [], "ship": [], "refund": []}

    def send(step, key):
        keys[step].append(key)
        if step == "ship":
            raise OSError("the warehouse is closed")

    @scheduler.handler(max_attempts=1)
    async def order(context: Context):
        reservation = context.key("reserve")
        await context.step("reserve", str)
        keys["reserve"].append(reservation)
        await context.step("charge", send, "charge", context.key("charge"))
        try:
            await context.step("ship", send, "ship", context.key("ship"))
        except OSError:
            await context.step("refund", send, "refund", context.key("refund"))
            raise

    await (scheduler.submit_many("order", [{}]) if is_row else scheduler.submit("order"))
    for replays_left in (2, 1, 0):
        (task,) = await eventually(partial(scheduler.tasks, states=["failed"]), bool)
        if replays_left:
            await scheduler.replay(task.id, from_step="charge")
    # A step that has failed may have had its effect, so it keeps its key.
    assert {step: len(set(sent)) for step, sent in keys.items()} == {"reserve": 1, "charge": 3, "ship": 1, "refund": 3}
