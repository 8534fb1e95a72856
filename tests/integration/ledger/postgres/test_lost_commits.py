"""The database fails over to a replica that lacks the last commits."""

import asyncio

import pytest

from tests.integration.scheduler.goals.goal_helpers import FAST
from tests.polling import eventually
from tests.servers.replicated_postgres import replicated
from wsaios import AsyncClient, Context, Scheduler, Settings
from wsaios.kernel.errors import NotPossible, TaskFailed, UnknownBatch, UnknownRun, UnknownTask
from wsaios.server.responder import GatewayResponder
from wsaios.server.rest.online_calls import OnlineCall, OnlineCalls

pytestmark = [pytest.mark.slow, pytest.mark.regression]
LIMIT_S = 90
LONG_LEASE = Settings(lease_s=LIMIT_S)


@pytest.fixture
def database():
    """Tests cannot share it, because a replica ends with the thread that started it."""
    with replicated() as database:
        yield database


async def double(number):
    return 2 * number


def double_blocking(number):
    return 2 * number


async def quadruple(number, context: Context):
    doubled = await context.step("first", double, number)
    return await context.call("second", "double", {"number": doubled})


async def never():
    await asyncio.Event().wait()


def workflow(handler, **arguments):
    return {"name": handler, "steps": [{"id": "only", "handler": handler, "args": arguments}]}


async def test_work_of_every_kind_whose_results_were_lost_finishes_again(database):
    scheduler = Scheduler(f"{database.url}?schema=finishes", settings=LONG_LEASE)

    async def count(context: Context):
        context.state.set("count", context.state.get("count") + 1)

    scheduler.add_handler("double", double)
    scheduler.add_handler("in_thread", double_blocking)
    scheduler.add_handler("in_process", double_blocking, lane="process")
    scheduler.add_handler("quadruple", quadruple)
    scheduler.add_handler("count", count)
    async with asyncio.timeout(LIMIT_S), scheduler:
        await scheduler.pause("all")
        scheduler.state.set("count", 0)
        goal = scheduler.goals.add("count", strategies=[{"actions": ["count"]}], metric="count", target=2, **FAST)
        names = ("double", "in_thread", "in_process", "quadruple")
        tasks = [await scheduler.submit(name, {"number": 1}) for name in names]
        batch = await scheduler.submit_many("double", [{"number": number} for number in range(20)])
        run = await scheduler.run_workflow(workflow("double", number=3))

        async def finish():
            await scheduler.resume("all")
            assert [await task.result() for task in tasks] == [2, 2, 2, 4]
            assert (await batch.wait()).ended == {"succeeded": 20}
            assert await run.result() == {"only": 6}
            await eventually(lambda: scheduler.goals.get(goal)["state"] == "reached")
            assert scheduler.state.get("count") == 2

        await asyncio.to_thread(database.begin_lag)
        await finish()
        await asyncio.to_thread(database.fail_over)
        # With so long a lease, only a commit makes the scheduler notice.
        scheduler.state.set("written", "after the failover")
        await eventually(lambda: scheduler.state.get("count") == 0)
        await finish()
        assert scheduler.state.get("written") == "after the failover"


async def follow(operations, work):
    return [task async for task in operations.as_completed(work)]


async def test_callers_who_wait_for_lost_work_get_errors(database, monkeypatch):
    monkeypatch.setattr("wsaios.scheduler.service.waiting.wait._RECHECK_S", 0.1)
    url = f"{database.url}?schema=waits"
    leader = Scheduler(url, settings=LONG_LEASE)
    leader.add_handler("never", never)
    standby = Scheduler(url, settings=LONG_LEASE)
    async with asyncio.timeout(LIMIT_S), leader, standby, AsyncClient(url, retry_s=LIMIT_S) as client:
        await asyncio.to_thread(database.begin_lag)
        responder = GatewayResponder(standby)
        chat = OnlineCall("model/absent", "/v1/chat/completions", {}, streamed=False, priority=100, wait_s=LIMIT_S)
        answer = asyncio.ensure_future(anext(OnlineCalls(lambda: None, responder).answer(responder, chat)))
        waits = []
        for operations in (leader, standby, client):
            task = await operations.submit("never")
            batch = await operations.submit_many("never", [{}] * 3)
            run = await operations.run_workflow(workflow("never"))
            waits += map(asyncio.ensure_future, (task.result(), follow(operations, batch), batch.wait(), run.result()))
        await client.flush()
        assert not any(wait.done() for wait in (answer, *waits))

        await asyncio.to_thread(database.fail_over)
        leader.state.set("written", "after the failover")
        errors = await asyncio.gather(*waits, return_exceptions=True)
        assert list(map(type, errors)) == [UnknownTask, UnknownTask, UnknownBatch, UnknownRun] * 3
        with pytest.raises(TaskFailed, match="the database has lost the call"):
            await answer


async def test_callers_who_wait_for_a_batch_whose_upload_was_half_lost_get_errors(database, monkeypatch):
    monkeypatch.setattr("wsaios.scheduler.service.waiting.wait._RECHECK_S", 0.1)
    url = f"{database.url}?schema=uploads"
    halfway = asyncio.Barrier(3)
    is_lagging = asyncio.Event()

    async def rows():
        for _ in range(15):
            yield {"text": "x" * 900_000}
        await halfway.wait()
        await is_lagging.wait()
        yield {"text": "last"}

    async with asyncio.timeout(LIMIT_S), Scheduler(url, settings=LONG_LEASE) as leader, AsyncClient(url) as client:
        uploads = asyncio.gather(leader.submit_many("absent", rows()), client.submit_many("absent", rows()))
        await halfway.wait()
        await asyncio.to_thread(database.begin_lag)
        is_lagging.set()
        own, other = await uploads
        waits = own.wait(), follow(leader, own), other.wait(), follow(client, other)
        errors = asyncio.gather(*waits, return_exceptions=True)
        await client.flush()

        await asyncio.to_thread(database.fail_over)
        leader.state.set("written", "after the failover")
        assert list(map(type, await errors)) == [NotPossible, UnknownTask, UnknownBatch, UnknownTask]


async def test_a_standby_forgets_the_state_that_was_lost(database):
    url = f"{database.url}?schema=follows"
    leader = Scheduler(url, settings=LONG_LEASE)
    standby = Scheduler(url, settings=LONG_LEASE)
    standby.state.set("own", "not yet stored")
    async with asyncio.timeout(LIMIT_S), leader, standby:
        leader.state.set("mode", "kept")
        await eventually(lambda: standby.state.get("mode") == "kept")
        await asyncio.to_thread(database.begin_lag)
        leader.state.set("mode", "lost")
        await eventually(lambda: standby.state.get("mode") == "lost")

        await asyncio.to_thread(database.fail_over)
        await eventually(lambda: standby.state.get("mode") == "kept")
        assert standby.state.get("own") == "not yet stored"
