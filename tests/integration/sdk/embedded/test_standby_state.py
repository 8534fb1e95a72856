"""A standby sends its changes of the state and the relations to the leader."""

import asyncio
from contextlib import asynccontextmanager

import pytest

from tests.polling import eventually
from wsaios import AsyncClient, Scheduler, errors
from wsaios.kernel.ports.component_calls import ComponentCall
from wsaios.sdk.client.blocking import LoopThread


@pytest.fixture(params=["sqlite", "postgres"])
def ledger(request, tmp_path):
    if request.param == "postgres":
        return str(request.getfixturevalue("postgres").fresh())
    return f"sqlite:///{tmp_path}/work.db"


@asynccontextmanager
async def leading(ledger):
    """Yield a leader on an event loop of its own, like that of another process."""
    leader = Scheduler(ledger, standby=True)
    loop = LoopThread()
    await asyncio.to_thread(loop.run, leader.start())
    try:
        yield leader
    finally:
        await asyncio.to_thread(loop.stop, leader.stop)


async def test_flush_waits_until_the_leader_has_stored_the_changes(ledger):
    standby = Scheduler(ledger, standby=True)
    standby.state.set("declared", True)
    async with leading(ledger), standby, AsyncClient(ledger) as client:
        for count in range(20):
            standby.state.set("count", count)
        standby.state.update({"gone": 1, "kept": 2})
        await asyncio.to_thread(standby.state.delete, "gone")
        standby.relations.add_entity("blog", "site")
        assert standby.state.get("count") == 19
        await standby.flush()
        assert await client.state.snapshot() == {"count": 19, "kept": 2}
        assert await client.relations.entity("blog") is not None


async def test_a_standby_pauses_resumes_and_finishes_the_leaders_goal(ledger):
    async with leading(ledger), Scheduler(ledger, standby=True) as standby, AsyncClient(ledger) as client:
        goal = await client.goals.add("publish")
        standby.goals.pause(goal)
        await standby.flush()
        assert (await client.goals.get(goal))["state"] == "paused"
        await asyncio.to_thread(standby.goals.resume, goal)
        assert (await client.goals.get(goal))["state"] != "paused"
        await asyncio.to_thread(standby.goals.finish, goal)
        assert (await client.goals.get(goal))["done"]
        standby.goals.pause("unknown")
        with pytest.raises(errors.UnknownGoal):
            await standby.flush()


async def test_stopping_sends_the_remaining_changes(ledger):
    async with leading(ledger) as leader:
        async with Scheduler(ledger, standby=True, grace_s=0) as standby:
            standby.state.set("unsubscribed", True)
        assert leader.state.get("unsubscribed")


@pytest.mark.parametrize("shares_loop", [False, True])
async def test_versions_are_the_leaders(ledger, shares_loop):
    leadership = Scheduler(ledger, standby=True) if shares_loop else leading(ledger)
    async with leadership as leader, Scheduler(ledger, standby=True) as standby:
        standby.state.set("visits", 1)
        stale = standby.state.read("visits")
        leader.state.set("visits", 2)
        with pytest.raises(errors.VersionConflict):
            standby.state.set("visits", stale.value + 1, expected_version=stale.version)
        current = standby.state.read("visits")
        standby.state.update({"visits": current.value + 1}, expected_versions={"visits": current.version})
        assert leader.state.get("visits") == 3


async def test_flush_raises_for_a_change_that_the_leader_refuses(ledger, monkeypatch):
    def refuse(*_):
        raise errors.InvalidInput("value", "the leader refuses it")

    monkeypatch.setattr(ComponentCall, "answer", refuse)
    async with leading(ledger), Scheduler(ledger, standby=True) as standby:
        standby.state.set("unsubscribed", True)
        with pytest.raises(errors.InvalidInput, match="the leader refuses it"):
            await standby.flush()
        await standby.flush()


async def test_changes_around_a_takeover_keep_their_order(ledger):
    async with leading(ledger) as leader, Scheduler(ledger, standby=True) as standby:
        await leader.stop()
        for count in range(50):
            standby.state.set("count", count)
        await eventually(lambda: not standby.on_standby)
        standby.state.set("count", "last")
        await standby.flush()
        assert standby.state.get("count") == "last"
