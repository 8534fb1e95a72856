"""The owner dies at every step of a provider's batch, and each row is still billed once.

A kill is a copy of the ledger, made at that step, after which the provider hears nothing more from the old owner.
"""

import asyncio
from contextlib import closing
from itertools import count

import apsw
import pytest

from tests.integration.batches.provider_batches.helpers import LEDGER, assert_paid_once, outcome, submit
from tests.polling import eventually
from tests.servers.batch_apis import DROP
from wsaios import Scheduler
from wsaios.inference.provider_batches import job, results
from wsaios.inference.provider_batches.host import Host
from wsaios.kernel.errors import LedgerUnavailable
from wsaios.kernel.providers.provider_batch import JOBS
from wsaios.ledger.sqlite.ledger import SqliteLedger


class Killer:
    """Kills before the `step`-th request to the provider, effect of such a request, or commit."""

    def __init__(self, step, ledger, copy):
        self._left, self._ledger, self._copy = step, ledger, copy
        self.dead = False
        self.where = ""

    def reached(self, where):
        self._left -= 1
        if not self._left:
            # Not with `sqlite3`: a second copy of SQLite in this process would not see the ledger's locks.
            with closing(apsw.Connection(self._ledger)) as source, closing(apsw.Connection(self._copy)) as target:
                source.set_busy_timeout(30_000)
                with target.backup("main", source, "main") as backup:
                    backup.step()
            self.dead, self.where = True, where
        return DROP if self.dead else None


async def survives_kill(provider, monkeypatch, step):
    """Return where the owner was killed, or nothing if it has finished first."""
    provider.reset()
    killer, act, started = Killer(step, f"{step}.db", f"{step}-copy.db"), Host.act, asyncio.Event()

    async def commit(host, action):
        await started.wait()
        killer.reached(type(action).__name__)
        return await act(host, action)

    provider.before = provider.after = killer.reached
    with monkeypatch.context() as patch:
        patch.setattr(Host, "act", commit)
        async with Scheduler(f"sqlite:///{step}.db") as scheduler:
            batch = await submit(scheduler, 4)
            started.set()
            waiting = asyncio.ensure_future(scheduler.wait(batch))
            await eventually(lambda: killer.dead or waiting.done())
            waiting.cancel()
    provider.before = provider.after = lambda _: None
    if killer.dead:
        async with Scheduler(f"sqlite:///{step}-copy.db") as scheduler:
            _, usage, found = await outcome(scheduler, batch)
            await eventually(lambda: not provider.stored)
        assert_paid_once(provider, found, usage)
    return killer.where


@pytest.mark.slow
@pytest.mark.timeout(300)
async def test_each_row_is_billed_once_after_a_kill_at_any_step(provider, monkeypatch):
    monkeypatch.setattr(results, "_COMMIT_ROWS", 3)
    monkeypatch.setattr(job, "_DELETE_TRIES", 1)
    places = set()
    for step in count(1):
        if not (where := await survives_kill(provider, monkeypatch, step)):
            break
        places.add(where)
    assert places >= {"OpenJob", "UpdateJob", "create", "poll", "download", "delete"}


@pytest.mark.slow
@pytest.mark.parametrize("is_durable", [False, True])
@pytest.mark.parametrize("state", ["preparing", "unconfirmed", "validating", "settled"])
async def test_each_row_is_billed_once_after_a_commit_seems_to_fail(openai, monkeypatch, state, is_durable):
    prepare, failed = SqliteLedger.prepare, []

    def failing(ledger, commit):
        write = prepare(ledger, commit)
        jobs = [value for name, _, value in commit.facts if name == JOBS and value]
        if failed or not any(state == ("settled" if each["settled"] else each["state"]) for each in jobs):
            return write
        failed.append(commit)

        def fail():
            if is_durable:
                write()
            raise LedgerUnavailable("work.db", "the connection was lost")

        return fail

    monkeypatch.setattr(SqliteLedger, "prepare", failing)
    async with Scheduler(LEDGER) as scheduler:
        batch = await submit(scheduler)
        await eventually(lambda: failed and openai.batched and not openai.stored)
        _, usage, found = await outcome(scheduler, batch)
    assert_paid_once(openai, found, usage)
