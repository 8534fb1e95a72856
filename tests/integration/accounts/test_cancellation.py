"""Cancelling work cancels what it has started."""

import asyncio
import threading

import pytest

from tests.integration.accounts.conftest import asking
from tests.integration.accounts.handlers import WAYS, start, with_keys, with_keys_elsewhere
from tests.integration.durable.conftest import LIMIT_S, until
from wsaios import GiveUp, errors

UNFINISHED = ("pending", "ready", "running", "retrying", "paused")
RUN = {"name": "job", "steps": [{"id": "step", "handler": "parent"}]}


@pytest.fixture
def answers(service):
    """An event without which the provider answers nothing."""
    event = threading.Event()
    service.script = lambda _: event.wait(LIMIT_S) and None
    yield event
    event.set()


async def cancel_at_first_call(scheduler, service, work):
    async def called():
        return service.requests

    async def all_ended():
        return not await scheduler.tasks(UNFINISHED)

    await until(called)
    await scheduler.cancel(work.id)
    await until(all_ended)


@pytest.mark.parametrize("way, kind", [*((way, "run") for way in WAYS), ("submit_many", "task"), ("submit", "batch")])
async def test_nothing_below_cancelled_work_is_left_to_run(scheduler, service, answers, url, way, kind):
    @scheduler.handler()
    async def parent():
        await start(scheduler, way, 20, url)

    await scheduler.publish(asking(20))
    if kind == "run":
        work = await scheduler.run_workflow(RUN)
    else:
        work = await (scheduler.submit("parent") if kind == "task" else scheduler.submit_many("parent", [{}]))
    await cancel_at_first_call(scheduler, service, work)
    assert len(service.requests) <= 2


async def test_a_retry_finishes_the_map_that_was_cancelled_with_its_run(scheduler, service, answers):
    @scheduler.handler()
    async def parent():
        return [
            row["result"] for row in await scheduler.map([{"prompt": "a"}, {"prompt": "b"}], model="chat", quiet=True)
        ]

    run = await scheduler.run_workflow(RUN)
    await cancel_at_first_call(scheduler, service, run)
    await run.wait(LIMIT_S)
    answers.set()
    await scheduler.retry(run.id)
    assert await run.result(LIMIT_S) == {"step": ["A", "B"]}


@pytest.mark.parametrize("lane", ["default", pytest.param("process", marks=pytest.mark.slow)])
async def test_a_retry_finishes_the_subtasks_with_keys_that_were_cancelled_with_its_run(
    scheduler, service, answers, lane
):
    async def here():
        return await with_keys(scheduler)

    async def all_submitted():
        return len(await scheduler.tasks(handler="model/chat")) == 4 and len(service.requests) == 2

    scheduler.add_handler("parent", here if lane == "default" else with_keys_elsewhere, lane=lane)
    run = await scheduler.run_workflow(RUN, max_cost=50)
    await until(all_submitted)
    await cancel_at_first_call(scheduler, service, run)
    await run.wait(LIMIT_S)
    answers.set()
    await run.retry()
    assert await run.result(LIMIT_S) == {"step": ["A", "QUESTION 0", "QUESTION 1", "QUESTION 2"]}
    assert len(await scheduler.tasks(handler="model/chat")) == 4


@pytest.mark.parametrize("fails", [False, True])
async def test_subtasks_outlast_a_task_that_ends_but_not_the_run_that_is_cancelled(scheduler, fails):
    subtasks = asyncio.Queue()

    @scheduler.handler()
    async def parent():
        subtasks.put_nowait(await scheduler.submit("later", delay_s=3600))
        return GiveUp("no") if fails else None

    steps = [
        {"id": "a", "handler": "parent", "on_failure": "continue"},
        {"id": "b", "depends_on": ["a"], "wait_for": {"event": "go"}},
    ]
    run = await scheduler.run_workflow({"name": "job", "steps": steps})
    subtask = await subtasks.get()

    async def waiting():
        return (await run.steps())[1].state == "waiting"

    await until(waiting)
    status = await subtask.status()
    assert (status.state, status.parent) == ("pending", (await run.steps())[0].task)
    await run.cancel()
    with pytest.raises(errors.TaskFailed, match=f"the work that started it was cancelled: {run.id}"):
        await subtask.result(LIMIT_S)


async def test_a_run_ends_when_the_budget_of_the_goal_above_it_stops_its_batch(scheduler):
    @scheduler.handler()
    async def action():
        step = {"id": "ask", "model": "chat", "foreach": "[1, 2, 3]", "prompt": "on {item}"}
        await (await scheduler.run_workflow({"name": "job", "steps": [step]})).result()

    scheduler.goals.add("ask", budget={"cost": 1}, strategies=[{"actions": ["action"]}])
    (run,) = await until(scheduler.runs)
    assert (await scheduler.run_end(run.id, timeout_s=LIMIT_S)).state in {"cancelled", "failed"}
