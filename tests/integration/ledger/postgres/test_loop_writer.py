"""A scheduler writes small commits from its event loop, on a second session. No fault loses or repeats one."""

import asyncio
import random
import time
from collections import Counter
from contextlib import ExitStack, asynccontextmanager, closing

import psycopg
import pytest

from tests.conformance.ledger.ledger_owner import NOW_US, LedgerOwner
from tests.polling import eventually
from tests.servers.fault_proxy import Fault, FaultProxy
from tests.servers.pgbouncer import pooled
from wsaios import Context, Scheduler
from wsaios.bootstrap.settings import Settings
from wsaios.kernel.errors import Fenced, LedgerOwned, LedgerUnavailable, Unacknowledged
from wsaios.kernel.ports.ledger import ById, Commit, Payload
from wsaios.kernel.storage.record import RecordChange
from wsaios.ledger.postgres import loop_writer
from wsaios.ledger.postgres.driver.address import address_of
from wsaios.ledger.postgres.ledger import PostgresLedger
from wsaios.scheduler.runtime.commit_pipeline import CommitPipeline, PendingCommit
from wsaios.sdk.admin.health import contradictions

LIMIT_S = 60
ALSO_POOLED = pytest.mark.parametrize("route", ["direct", "pgbouncer"])


class Database:
    """An administrator's view of one ledger."""

    def __init__(self, connection):
        self.execute = connection.execute
        self.transaction = connection.transaction

    def column(self, query):
        self.execute("SELECT pg_stat_clear_snapshot()")
        return [value for (value,) in self.execute(query)]

    def stored(self):
        return sorted(key.decode() for key in self.column("SELECT key FROM record WHERE collection = 'c'"))

    def pids(self, purpose):
        return self.column(f"SELECT pid FROM pg_stat_activity WHERE application_name = 'wsaios {purpose}'")

    def blocked(self):
        """Return the names of the sessions that wait for this one."""
        blocked = "pg_backend_pid() = ANY (pg_blocking_pids(pid))"
        return self.column(f"SELECT application_name FROM pg_stat_activity WHERE {blocked}")

    def terminate(self, purpose):
        for pid in self.pids(purpose):
            self.execute("SELECT pg_terminate_backend(%s, 30000)", [pid])


@pytest.fixture(autouse=True)
def _without_delays(monkeypatch):
    monkeypatch.setattr(loop_writer, "_WARM_UP_COMMITS", 1)
    monkeypatch.setattr(loop_writer, "_RECONNECT_S", 0)
    monkeypatch.setattr(loop_writer, "_TRUSTED_S", LIMIT_S)
    monkeypatch.setattr(loop_writer, "_CONNECT_TIMEOUT_S", LIMIT_S)


@pytest.fixture
def url(postgres):
    return postgres.fresh()


@pytest.fixture
def database(postgres, url):
    with psycopg.connect(postgres.url(), autocommit=True) as connection:
        connection.execute(f"SET search_path = {address_of(url).schema}")
        yield Database(connection)


@pytest.fixture
def route():
    return "direct"


@pytest.fixture
def proxy(postgres, route):
    with ExitStack() as stack:
        port = postgres.port if route == "direct" else stack.enter_context(pooled(postgres, pool_mode="session"))
        proxy = FaultProxy(lambda: port)
        proxy.start()
        yield proxy
        proxy.stop()


@pytest.fixture
def proxied_url(postgres, url, proxy):
    return url.replace(f":{postgres.port}/", f":{proxy.port}/")


@pytest.fixture
async def owner(proxied_url):
    async with leading(proxied_url) as owner:
        await write_on_loop(owner, "first")
        yield owner


@asynccontextmanager
async def leading(url):
    ledger = PostgresLedger(url, lease_s=600)
    try:
        yield LedgerOwner(ledger)
    finally:
        await asyncio.to_thread(ledger.close)


async def echo(number: int) -> int:
    return number


def prepared(owner, key, value=b"value", now_us=NOW_US, **more):
    return owner.ledger.prepare(Commit(owner.epoch, now_us, records=[RecordChange("c", key, value)], **more))


async def write_on_loop(owner, key, **more):
    write = prepared(owner, key, **more)
    (writing,) = await eventually(lambda: [write.on_loop()], any)
    await writing


def has_stopped_connecting():
    return all(task.get_name() != "wsaios-commit-connect" for task in asyncio.all_tasks())


async def is_declined(owner):
    """Return whether a small commit needs the thread, even after the second session has had its chance to connect."""
    assert prepared(owner, "declined").on_loop() is None
    await eventually(has_stopped_connecting)
    return prepared(owner, "declined").on_loop() is None


@asynccontextmanager
async def blocked_commit(owner, database):
    """Yield the task of a commit on the loop, which waits on the server until the block ends."""
    with database.transaction():
        database.execute("LOCK TABLE record")
        commit = asyncio.create_task(write_on_loop(owner, "second"))
        assert await eventually(database.blocked) == ["wsaios commits"]
        yield commit


@ALSO_POOLED
async def test_a_small_commit_takes_one_round_trip(owner, database, proxy):
    before = proxy.round_trips
    await write_on_loop(owner, "second")
    assert proxy.round_trips - before == 1
    assert database.stored() == ["first", "second"]


@pytest.mark.parametrize(
    "more",
    [
        {"value": b"x" * 40_000},
        {"questions": [ById((1,))]},
        {"fetch": [1]},
        {"facts": [("state", "key", 1)]},
        {"saved": [Payload(1, 0, b"1")]},
        {"purged": [(1, 2)]},
    ],
    ids=lambda more: next(iter(more)),
)
async def test_other_commits_need_the_thread(owner, more):
    assert prepared(owner, "second", **more).on_loop() is None


async def test_a_statement_timeout_leaves_all_commits_to_the_thread(url):
    async with leading(f"{url}&options=-c%20statement_timeout%3D30s") as owner:
        assert await is_declined(owner)


async def test_an_uncertain_lease_leaves_commits_to_the_thread(owner):
    owner.ledger.lease_s = 0
    assert await is_declined(owner)


@ALSO_POOLED
async def test_reopening_finds_a_commit_whose_answer_was_lost(owner, database, proxy):
    async with blocked_commit(owner, database) as commit:
        proxy.set(Fault(black_hole=True))
    await eventually(lambda: "second" in database.stored())
    proxy.cut()
    proxy.heal()
    with pytest.raises(LedgerUnavailable):
        await commit
    with pytest.raises(LedgerUnavailable, match="an earlier commit failed"):
        prepared(owner, "too early")()
    assert not owner.reopen().lost_commits
    await write_on_loop(owner, "third")
    assert database.stored() == ["first", "second", "third"]


@ALSO_POOLED
async def test_reopening_ends_a_statement_that_still_runs_after_a_cut(owner, database, proxy):
    async with blocked_commit(owner, database) as commit:
        proxy.cut()
        with pytest.raises(LedgerUnavailable):
            await commit
        owner.reopen()
        assert database.blocked() == []
    await write_on_loop(owner, "third")
    assert database.stored() == ["first", "third"]


async def test_reopening_notices_that_a_commit_from_the_loop_is_gone(owner, database):
    await write_on_loop(owner, "second", now_us=NOW_US + 1000)
    database.execute("UPDATE owner SET clock_us = clock_us - 1")
    database.terminate("owner")
    with pytest.raises(LedgerUnavailable):
        prepared(owner, "third")()
    assert owner.reopen().lost_commits


@ALSO_POOLED
async def test_a_takeover_ends_a_commit_in_flight(owner, database, url):
    database.execute("UPDATE owner SET lease_until_us = 1")
    with closing(PostgresLedger(url, lease_s=0.2)) as successor:
        async with blocked_commit(owner, database) as commit:
            database.terminate("owner")
            LedgerOwner(successor)
            with pytest.raises(LedgerUnavailable):
                await commit
        with pytest.raises(Fenced):
            owner.reopen()
    assert database.stored() == ["first"]


async def test_a_successor_that_leaves_the_session_alone_fences_it(owner, database):
    database.execute("UPDATE owner SET epoch = epoch + 1")
    with pytest.raises(Fenced):
        await write_on_loop(owner, "second")
    assert database.stored() == ["first"]


async def test_a_leader_without_its_lock_gets_no_second_session(url, database):
    async with leading(url) as owner:
        database.terminate("owner")
        assert await is_declined(owner)


async def test_commits_from_the_loop_do_not_hide_a_lost_lock(owner, database, monkeypatch):
    database.terminate("owner")
    since_s = time.monotonic()
    await write_on_loop(owner, "second")
    monkeypatch.setattr(owner.ledger, "lease_s", (time.monotonic() - since_s) / 0.3)
    with pytest.raises(LedgerUnavailable):
        owner.ledger.renew()


@ALSO_POOLED
async def test_a_session_that_the_server_closed_is_replaced(owner, database, proxy):
    database.terminate("commits")
    await eventually(lambda: proxy.open() == 1)
    await asyncio.sleep(0.01)
    await write_on_loop(owner, "second")
    assert database.stored() == ["first", "second"]


async def test_an_idle_session_is_not_trusted_with_a_commit(owner, database, monkeypatch):
    # The loop has not run since, so the driver doesn't know.
    database.terminate("commits")
    with monkeypatch.context() as idle:
        idle.setattr(loop_writer, "_TRUSTED_S", 0)
        assert prepared(owner, "second").on_loop() is None
    await write_on_loop(owner, "second")
    assert database.stored() == ["first", "second"]


async def test_an_idle_session_that_answers_is_used_again(owner, database, monkeypatch):
    pids = database.pids("commits")
    monkeypatch.setattr(loop_writer, "_TRUSTED_S", 0.2)
    await asyncio.sleep(0.2)
    await write_on_loop(owner, "second")
    assert database.pids("commits") == pids


async def test_a_nearly_full_server_keeps_its_last_connections_and_is_not_asked_again_soon(
    postgres, database, proxy, monkeypatch
):
    database.execute("CREATE ROLE limited LOGIN CONNECTION LIMIT 3")
    database.execute("CREATE DATABASE limited OWNER limited")
    url = postgres.url("limited", user="limited").replace(f":{postgres.port}/", f":{proxy.port}/")
    monkeypatch.setattr(loop_writer, "_RECONNECT_S", LIMIT_S)
    async with leading(url) as owner:
        assert await is_declined(owner)
        prepared(owner, "first")()
        attempts = proxy.accepted
        database.execute("ALTER ROLE limited CONNECTION LIMIT 4")
        assert await is_declined(owner)
        assert proxy.accepted == attempts
        monkeypatch.setattr(loop_writer, "_RECONNECT_S", 0)
        await write_on_loop(owner, "second")


async def test_a_full_pool_holds_up_neither_commits_nor_closing(postgres, url, database):
    with pooled(postgres, pool_mode="session", default_pool_size=1) as port:
        async with leading(url.replace(f":{postgres.port}/", f":{port}/")) as owner:
            for key in ("first", "second"):
                write = prepared(owner, key)
                assert write.on_loop() is None
                await asyncio.to_thread(write)
        await eventually(lambda: len(asyncio.all_tasks()) == 1, timeout_s=10)
    assert database.stored() == ["first", "second"]


@pytest.mark.slow
async def test_a_small_pool_keeps_the_connection_that_a_keyed_submission_needs_later(postgres, url, monkeypatch):
    monkeypatch.setattr(loop_writer, "_RECONNECT_S", LIMIT_S)
    monkeypatch.setattr(loop_writer, "_CONNECT_TIMEOUT_S", 3)
    with pooled(postgres, pool_mode="session", default_pool_size=4) as port:
        scheduler = Scheduler(url.replace(f":{postgres.port}/", f":{port}/"))
        scheduler.add_handler("echo", echo)
        async with asyncio.timeout(LIMIT_S), scheduler:
            for number in range(3):
                assert await (await scheduler.submit("echo", {"number": number})).result() == number
            await eventually(has_stopped_connecting)
            task = await scheduler.submit("echo", {"number": 1}, idempotency_key="key")
            assert await task.result() == 1


async def test_a_cancelled_commit_drops_the_session_and_the_ledger_is_still_released(owner, database):
    async with blocked_commit(owner, database) as commit:
        commit.cancel()
        await asyncio.wait([commit])
    await eventually(lambda: not database.pids("commits"))
    owner.ledger.close()
    assert database.column("SELECT lease_until_us FROM owner") == [None]


@pytest.mark.parametrize("end", [lambda owner: owner.ledger.close(), LedgerOwner.reopen], ids=["close", "reopen"])
async def test_the_session_ends_with_its_epoch(owner, database, end):
    end(owner)
    await eventually(lambda: not database.pids("commits"), timeout_s=10)


async def test_no_commit_overtakes_one_from_the_loop(owner, database):
    pipeline = CommitPipeline("ledger", None, lambda: None)
    with database.transaction():
        database.execute("LOCK TABLE record")
        pipeline.send(PendingCommit(), prepared(owner, "second"))
        await eventually(database.blocked)
        assert not pipeline.accepts(10_000)
    await pipeline.finish_loop_write()
    assert pipeline.completed().write_s > 0
    assert pipeline.accepts(10_000)


@asynccontextmanager
async def warm_scheduler(url, database, ran, **settings):
    """Yield a scheduler whose commits come from its loop. Its function counts in `ran` how often each step runs."""
    scheduler = Scheduler(url, settings=Settings(**settings))

    @scheduler.handler()
    async def count(context: Context, name: str, steps: int) -> int:
        async def step(number):
            ran[name, number] += 1
            return number

        return sum([await context.step(str(number), step, number) for number in range(steps)])

    async def has_written_on_loop():
        await (await scheduler.submit("count", {"name": "warm-up", "steps": 0})).result(LIMIT_S)
        return "wsaios commits" in database.column("SELECT writer FROM payload")

    async with scheduler:
        database.execute("ALTER TABLE payload ADD writer text DEFAULT current_setting('application_name')")
        await eventually(has_written_on_loop)
        yield scheduler


async def test_effects_and_a_stop_wait_for_a_commit_from_the_loop(url, database):
    ran = Counter()
    async with warm_scheduler(url, database, ran) as scheduler:
        with database.transaction():
            database.execute("LOCK TABLE payload")
            submission = asyncio.create_task(scheduler.submit("count", {"name": "late", "steps": 1}))
            assert await eventually(database.blocked) == ["wsaios commits"]
            stop = asyncio.create_task(scheduler.stop())
            done, _ = await asyncio.wait([submission, stop], timeout=0.2)
            assert not done
            assert not ran
        await submission
        await stop
    assert database.column("SELECT clean FROM owner") == [True]
    await eventually(lambda: not database.pids("commits"), timeout_s=10)


async def test_a_failed_scheduler_releases_the_ledger_only_after_its_last_commit(url, database):
    async with warm_scheduler(url, database, Counter(), lease_s=600) as scheduler:
        with database.transaction():
            database.execute("LOCK TABLE payload")
            submission = asyncio.create_task(scheduler.submit("count", {"name": "late", "steps": 1}))
            await eventually(database.blocked)
            next(task for task in asyncio.all_tasks() if task.get_name() == "wsaios-driver").cancel()
            stop = asyncio.create_task(scheduler.stop())
            await asyncio.wait([stop], timeout=0.3)
            assert database.column("SELECT count(*) FROM pg_locks WHERE NOT granted") == [1]
        await stop
        with pytest.raises(Unacknowledged):
            await asyncio.wait_for(submission, 10)
    assert database.column("SELECT lease_until_us FROM owner") == [None]


@pytest.mark.slow
@pytest.mark.parametrize("stays_locked", [False, True], ids=["answered", "waiting"])
async def test_a_loop_that_blocks_during_its_commit_keeps_the_ledger(url, database, stays_locked):
    ran = Counter()
    async with warm_scheduler(url, database, ran, lease_s=1) as scheduler:
        epoch = database.column("SELECT epoch FROM owner")
        with ExitStack() as lock:
            lock.enter_context(database.transaction())
            database.execute("LOCK TABLE payload")
            submission = asyncio.create_task(scheduler.submit("count", {"name": "late", "steps": 3}))
            assert await eventually(database.blocked) == ["wsaios commits"]
            if not stays_locked:
                lock.close()
            time.sleep(3.2)  # longer than the lease, and than the watchdog's patience
            with closing(PostgresLedger(url, lease_s=1)) as rival, pytest.raises(LedgerOwned):
                LedgerOwner(rival)
        assert await (await submission).result(LIMIT_S) == 3
        assert database.column("SELECT epoch FROM owner") == epoch
    assert set(ran.values()) == {1}


@pytest.mark.slow
@ALSO_POOLED
async def test_random_faults_lose_no_step_and_repeat_none(proxied_url, url, database, proxy):
    rng = random.Random(175)
    ran = Counter()
    faults = [proxy.cut, lambda: database.terminate("commits"), lambda: database.terminate("owner")]
    async with warm_scheduler(proxied_url, database, ran, lease_s=2) as scheduler:

        async def run(name):
            while True:
                try:
                    task = await scheduler.submit("count", {"name": name, "steps": 60}, idempotency_key=name)
                    return await task.result(LIMIT_S)
                except Unacknowledged, LedgerUnavailable:
                    await asyncio.sleep(0.05)

        for number, fault in enumerate(faults):
            name = str(number)
            step = rng.randrange(10, 40)
            running = asyncio.create_task(run(name))
            await eventually(lambda key=(name, step), task=running: key in ran or task.done())
            await asyncio.to_thread(fault)
            assert await running == sum(range(60))
    assert set(ran.values()) == {1}
    assert contradictions(url) == []
