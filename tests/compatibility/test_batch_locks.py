"""During an upgrade, a server and one of release 0.2.0 never act on the same OpenAI batch at once."""

import asyncio

from wsaios import Scheduler
from wsaios.scheduler.api.records import Records
from wsaios.sdk.embedded.responder import SchedulerResponder
from wsaios.server.app import Server


async def test_the_lock_waits_for_a_released_servers_claim_and_shows_it_one(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    scheduler = Scheduler("sqlite:///:memory:")
    runner = Server(scheduler).gateway.openai
    claims, entered = Records(SchedulerResponder(scheduler).ask, "openai.leases"), asyncio.Event()

    async def keys():
        return [claim.key for claim in await claims.scan("batch_1/")]

    async def claims_seen_under_the_lock():
        async with runner.lock("batch_1"):
            entered.set()
            return await keys()

    async with scheduler:
        await claims.put("batch_1/released", b"")
        holder = asyncio.ensure_future(claims_seen_under_the_lock())
        while len(await keys()) < 2:
            assert not entered.is_set()
        await scheduler.flush()
        assert not entered.is_set()
        await claims.write(delete=["batch_1/released"])
        assert len(await holder) == 1
        assert await keys() == []
