"""A task that fails with open undos is kept and listed, until it is replayed, cancelled or erased."""

import asyncio
import sys

import pytest

from tests.forking import forked
from tests.integration.engines.durable.conftest import LIMIT_S, in_state
from tests.integration.engines.durable.helpers import has_step, run
from tests.polling import eventually
from wsaios import AsyncClient, Context, GiveUp, Scheduler, Settings, errors


class Airline:
    def __init__(self, url):
        self.scheduler = Scheduler(url, settings=Settings(retention_s=0, grace_s=0))
        self.effects = []
        self.fails = "inside"
        for handler in (self.book, self.trip, self.free):
            self.scheduler.add_handler(handler.__name__, handler)

    async def book(self, context: Context):
        async with (
            context.on_cancel("seat", "free", {"what": "seat"}),
            context.on_cancel("meal", "free", {"what": "meal"}),
        ):
            await context.step("hold", self.effects.append, "hold")
            if self.fails == "inside":
                raise GiveUp("nobody has paid")
        if self.fails == "after":
            raise GiveUp("the ticket is lost")

    async def trip(self, context: Context):
        await context.call("leg", "book")

    async def free(self, what: str):
        self.effects.append(f"free {what}")

    async def listed(self):
        return [task for item in await self.scheduler.attention() if item.kind == "open_undos" for task in item.work]

    async def prune(self):
        """Prune, and return the handlers of the tasks that are left."""
        for _ in range(3):
            await self.scheduler._wiring.pruning.round(0)  # noqa: SLF001  # its rounds come every ten minutes
        return {status.handler for status in await self.scheduler.tasks()}


@pytest.fixture
async def airline(url):
    made = Airline(url)
    async with made.scheduler:
        yield made


@pytest.mark.parametrize("work", ["task", "child", "row", "run"])
async def test_a_failed_task_is_kept_until_a_cancellation_has_run_its_undos(airline, work):
    scheduler = airline.scheduler
    if work == "run":
        await scheduler.run_workflow({"name": "trip", "steps": [{"id": "leg", "handler": "book"}]})
    elif work == "row":
        await scheduler.submit_many("book", [{}])
    else:
        await scheduler.submit("book" if work == "task" else "trip", order_key="customer")
    [task_id] = await eventually(airline.listed)
    assert "book" in await airline.prune()
    assert (await scheduler.status(task_id)).has_open_undos
    assert airline.effects == ["hold"]

    assert await scheduler.cancel(task_id) == "failed"
    assert not await airline.listed()
    await eventually(lambda: len(airline.effects) == 3)
    with pytest.raises(errors.NotPossible, match="it has ended"):
        await scheduler.cancel(task_id)
    assert airline.effects == ["hold", "free meal", "free seat"]
    await eventually(airline.prune, lambda handlers: not handlers)


async def test_a_task_that_fails_after_its_blocks_is_neither_listed_nor_kept(airline):
    airline.fails = "after"
    task = await airline.scheduler.submit("book")
    await in_state(task, "failed")
    with pytest.raises(errors.NotPossible, match="it has ended"):
        await task.cancel()
    assert not (await task.status()).has_open_undos
    await eventually(airline.prune, lambda handlers: not handlers)


@pytest.mark.parametrize("is_row", [False, True])
async def test_a_replay_continues_the_work_and_lets_the_task_be_pruned(airline, is_row):
    scheduler = airline.scheduler
    work = await (scheduler.submit_many("book", [{}]) if is_row else scheduler.submit("book"))
    [task_id] = await eventually(airline.listed)
    airline.fails = ""
    await scheduler.replay(work.id)
    await scheduler.result(task_id, timeout_s=LIMIT_S)
    assert (await airline.listed(), airline.effects) == ([], ["hold"])
    await eventually(airline.prune, lambda handlers: not handlers)


async def test_a_replay_after_the_undos_must_begin_at_their_block(airline):
    task = await airline.scheduler.submit("book")
    await eventually(airline.listed)
    await task.cancel()
    await has_step(task, "seat")
    await airline.scheduler.replay(task.id)
    with pytest.raises(errors.TaskFailed, match="Replay it from 'seat'"):
        await task.result(LIMIT_S)


async def test_a_batch_is_not_deleted_with_the_open_undos_of_a_row_but_its_tenant_can_be_erased(airline):
    scheduler = airline.scheduler
    batch = await scheduler.submit_many("book", [{}], tenant="acme")
    [task_id] = await eventually(airline.listed)
    with pytest.raises(errors.NotPossible, match=f"open undos of the failed task {task_id}"):
        await scheduler.delete_batch(batch.id)
    assert (await scheduler.erase(tenant="acme")).finished
    assert (await airline.listed(), await scheduler.tasks(), airline.effects) == ([], [], ["hold"])


async def test_the_next_scheduler_runs_the_undos_that_a_client_has_asked_for(url):
    airline = Airline(url)
    async with airline.scheduler:
        with pytest.raises(errors.TaskFailed):
            await run(airline.scheduler, "book")
        [task_id] = await eventually(airline.listed)
    async with AsyncClient(url) as client:
        assert await client.cancel(task_id) == "failed"
    async with airline.scheduler:
        await eventually(lambda: airline.effects == ["hold", "free meal", "free seat"])


async def test_the_command_says_that_cancelling_a_failed_task_runs_its_undos(airline, url):
    await airline.scheduler.submit("book")
    [task_id] = await eventually(airline.listed)
    command = [sys.executable, "-m", "wsaios", "task", "cancel", task_id, "--ledger", url]
    done = await asyncio.to_thread(forked.run, command, capture_output=True, text=True, check=True)
    assert done.stdout == f"{task_id} stays failed, and its undos will run\n"
    await eventually(lambda: airline.effects == ["hold", "free meal", "free seat"])
