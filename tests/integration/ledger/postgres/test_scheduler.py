"""A scheduler on PostgreSQL, from the outside: the same verbs as on SQLite."""

import asyncio
import contextlib
import subprocess
import sys
import time

import asyncpg
import psycopg
import pytest

from tests.conformance.ledger.ledger_owner import LedgerOwner
from tests.integration.sdk.embedded.conftest import Gate
from tests.polling import eventually
from tests.servers.postgres import PostgresServer
from wsaios import AsyncClient, Client, Scheduler
from wsaios.bootstrap.ledgers import live_leader
from wsaios.bootstrap.settings import Settings
from wsaios.kernel.errors import InvalidInput, LedgerOwned, Unacknowledged, UnknownTask
from wsaios.kernel.extras import install_command
from wsaios.kernel.ids import decode
from wsaios.ledger.postgres.ledger import PostgresLedger
from wsaios.scheduler.requests import RunStepItems
from wsaios.sdk.admin.health import contradictions, examine
from wsaios.sdk.embedded.scheduler import view_of


def _scheduler(url: str) -> Scheduler:
    scheduler = Scheduler(url)

    @scheduler.handler("double")
    async def double(n: int) -> int:
        return 2 * n

    @scheduler.handler("shout")
    def shout(text: str) -> str:
        return text.upper()

    @scheduler.handler("sum", batch_size=50)
    def total(rows: list[dict[str, int]]) -> list[int]:
        return [row["a"] + row["b"] for row in rows]

    return scheduler


@pytest.mark.slow
async def test_tasks_and_batches_run_and_are_there_after_a_restart(postgres: PostgresServer) -> None:
    url = postgres.fresh()
    async with _scheduler(url) as first:
        one = await first.submit("double", {"n": 21}, idempotency_key="once")
        assert await one.result(timeout_s=30) == 42
        assert await (await first.submit("shout", {"text": "hello"})).result(timeout_s=30) == "HELLO"
        batch = await first.submit_many("sum", ({"a": n, "b": 1} for n in range(500)))
        assert (await batch.wait(timeout_s=30)).ended == {"succeeded": 500}
        later = await first.submit("double", {"n": 1}, delay_s=3600)
        first.state.set("seen", {"rows": [500]})
    async with _scheduler(url) as second:
        again = await second.submit("double", {"n": 21}, idempotency_key="once")
        assert again.id == one.id
        assert await again.result(timeout_s=30) == 42
        assert await second.result(batch[499].id, timeout_s=30) == 500
        assert second.state.get("seen") == {"rows": [500]}
        assert (await second.status(later.id)).state == "pending"
        await second.cancel(later.id)
    assert contradictions(url) == []


async def test_what_runs_continues_when_every_connection_is_cut(postgres: PostgresServer) -> None:
    url = postgres.fresh()
    scheduler, gate = Scheduler(url), Gate()
    scheduler.add_handler("gate", gate)
    async with scheduler:
        tasks = [await scheduler.submit("gate", {"name": name}, delivery="at_most_once") for name in range(3)]
        await gate.seen(3)
        connection = await asyncpg.connect(postgres.url())
        cut = await connection.fetch(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE 'wsaios%'"
        )
        await connection.close()
        assert cut
        with contextlib.suppress(Unacknowledged):
            tasks.append(await scheduler.submit("gate", {"name": 3}, idempotency_key="more"))
        more = await scheduler.submit("gate", {"name": 3}, idempotency_key="more")
        gate.open()
        for task in (*tasks, more):
            await task.result(timeout_s=30)
            assert [line.to_state for line in await task.history()] == ["ready", "running", "succeeded"]
    assert sorted(gate.came, key=str) == [0, 1, 2, 3]
    assert contradictions(url) == []


async def test_goals_are_pursued_and_remembered(postgres: PostgresServer) -> None:
    url = postgres.fresh()
    done = asyncio.Event()

    def scheduler() -> Scheduler:
        made = Scheduler(url)

        def act() -> int:
            loop.call_soon_threadsafe(done.set)
            return 1

        made.executor.register("act", act)
        return made

    loop = asyncio.get_running_loop()
    first = scheduler()
    goal = first.goals.add("a goal", 7)
    first.optimizer.init([{"actions": ["act"]}])
    async with first:
        await asyncio.wait_for(done.wait(), 30)
        await first.flush()
    async with scheduler() as second:
        found = second.goals.get_next()
        assert found is not None
        assert (found["id"], found["priority"]) == (goal, 7)


async def test_a_second_scheduler_that_serves_no_clients_gets_an_error_naming_the_first(
    postgres: PostgresServer,
) -> None:
    url = postgres.fresh()
    async with _scheduler(url):
        with pytest.raises(LedgerOwned, match="is in use by"):
            await Scheduler(url, settings=Settings(serves=False)).start()
        holder = await asyncio.to_thread(live_leader, url)
        assert holder is not None
        assert holder.kind == "owner"
    assert await asyncio.to_thread(live_leader, url) is None


@pytest.mark.slow
@pytest.mark.regression
async def test_a_commit_that_waits_in_the_server_for_longer_than_the_lease_costs_no_ledger(
    postgres: PostgresServer,
) -> None:
    url = postgres.fresh()
    _, _, schema = url.partition("schema=")
    connection = await asyncpg.connect(postgres.url())
    async with _scheduler(url) as scheduler:
        async with connection.transaction():
            # As a migration or VACUUM FULL does.
            await connection.execute(f"LOCK TABLE {schema}.live IN ACCESS EXCLUSIVE MODE")
            waits = asyncio.create_task(scheduler.submit("double", {"n": 4}))
            left_s = "lease_until_us / 1e6 - extract(epoch FROM clock_timestamp()) + 0.1"
            await connection.execute(f"SELECT pg_sleep(greatest({left_s}, 0)) FROM {schema}.owner")
            assert await asyncio.to_thread(live_leader, url) is not None
            with pytest.raises(LedgerOwned, match="is in use by"):
                await Scheduler(url, settings=Settings(serves=False)).start()
        assert await (await waits).result(timeout_s=20) == 8
        assert not scheduler.on_standby
    await connection.close()


def test_a_client_submits_and_reads_while_no_scheduler_runs(postgres: PostgresServer) -> None:
    url = postgres.fresh()
    with Client(url) as client:
        task = client.submit("double", {"n": 4})
        assert client.status(task.id).state == "pending"

    async def run() -> object:
        async with _scheduler(url) as scheduler:
            return await scheduler.result(task.id, timeout_s=30)

    assert asyncio.run(run()) == 8
    with Client(url) as client:
        assert client.result(task.id, timeout_s=30) == 8


@pytest.mark.slow
def test_doctor_looks_at_a_ledger_on_a_server(postgres: PostgresServer) -> None:
    url = postgres.fresh()
    with Client(url) as client:
        client.submit("double", {"n": 4})
    health = examine(url)
    assert health.live == {"pending": 1}
    assert health.ledger.startswith("postgresql://")
    assert [trouble.what for trouble in health.wrong] == ["1 task has not ended and no scheduler runs"]


def test_doctor_finds_nothing_wrong_with_a_ledger_that_is_not_made_yet(postgres: PostgresServer) -> None:
    health = examine(postgres.fresh())
    assert health.wrong == []
    assert health.ledger.endswith(" (not there yet)")


@pytest.mark.slow
async def test_doctor_names_work_that_a_live_scheduler_on_a_server_will_not_do(postgres: PostgresServer) -> None:
    url = postgres.fresh()
    async with _scheduler(url) as scheduler, AsyncClient(url) as client:
        stranger = await client.submit("nobody")
        await client.pause("lane:thread")
        await eventually(stranger.why, lambda why: "no handler 'nobody'" in why.detail)
        health = await asyncio.to_thread(examine, url)
        assert [trouble.what for trouble in health.wrong] == [
            "tasks cannot start: no handler 'nobody' is registered in the scheduler's process"
        ]
        assert [hint.what for hint in health.hints] == ["lane 'thread' is paused"]
        await scheduler.cancel(stranger.id)
    health = await asyncio.to_thread(examine, url)
    assert (health.wrong, [hint.what for hint in health.hints]) == ([], ["lane 'thread' is paused"])


def test_doctor_explains_an_unreachable_server() -> None:
    (trouble,) = examine("postgresql://me:secret@127.0.0.1:1/work").wrong
    assert "cannot be reached" in trouble.what
    assert "secret" not in f"{trouble}"


WITHOUT_DRIVER = """
import sys
sys.modules["asyncpg"] = None
from unittest.mock import Mock
from wsaios import AsyncClient, Scheduler
from wsaios.kernel.errors import MissingExtra
from wsaios.sdk.admin.copy import copy

for uses in (Scheduler, AsyncClient, lambda url: copy(url, "work.db", Mock())):
    try:
        uses("postgresql://db/work")
    except MissingExtra as error:
        print(error)
"""


def test_without_its_extra_it_says_what_to_install(tmp_path) -> None:
    # In this process, importing the ledger's modules again would leave later tests with two copies of them.
    done = subprocess.run(
        [sys.executable, "-c", WITHOUT_DRIVER], cwd=tmp_path, capture_output=True, text=True, check=True
    )
    message = "asyncpg, the driver of PostgreSQL, is not installed; to add the extra [postgres], run: "
    assert done.stdout.splitlines() == [message + install_command("postgres")] * 3


@pytest.mark.parametrize("lease_s", [0.1, float("nan"), "long"])
def test_an_invalid_lease_is_refused(lease_s: float) -> None:
    with pytest.raises(InvalidInput, match="lease_s"):
        Scheduler("work.db", settings=Settings(lease_s=lease_s))


@pytest.mark.slow
async def test_a_standby_says_when_the_owner_keeps_work_for_less_than_it_would(
    postgres: PostgresServer, capsys: pytest.CaptureFixture[str]
) -> None:
    url = postgres.fresh()
    async with asyncio.timeout(60), Scheduler(url), Scheduler(url, settings=Settings(retention_s=1e7)):
        while "has a shorter retention" not in (said := capsys.readouterr().err):  # noqa: ASYNC110  # only a log
            await asyncio.sleep(0.05)
    assert "retention_s=604800.0" in said


async def test_a_standby_says_nothing_of_an_owner_that_is_about_to_write_the_same_retention(
    postgres: PostgresServer, capsys: pytest.CaptureFixture[str]
) -> None:
    url = postgres.fresh()
    with contextlib.closing(PostgresLedger(url, lease_s=60)) as owner:
        LedgerOwner(owner)
        async with Scheduler(url, settings=Settings(retention_s=1e7)):
            assert capsys.readouterr().err == ""


async def test_a_lock_on_what_is_pruned_does_not_hold_up_a_stop(
    postgres: PostgresServer, capsys: pytest.CaptureFixture[str]
) -> None:
    url = postgres.fresh()
    with psycopg.connect(postgres.url()) as other:
        scheduler = Scheduler(url)
        await scheduler.start()
        await scheduler.flush()
        other.execute(f"LOCK TABLE {url.partition('schema=')[2]}.outcome_rest")
        await asyncio.wait_for(scheduler.stop(), 30)
    assert "rebuilt" not in capsys.readouterr().err


async def test_a_short_program_drops_a_day_that_is_counted_in_several_steps(
    postgres: PostgresServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, time_ns = postgres.fresh(), time.time_ns
    monkeypatch.setattr("wsaios.ledger.postgres.partitions._STEP", 10)
    monkeypatch.setattr("wsaios.scheduler.runtime.prune._AT_SHUTDOWN_S", 60.0)
    with monkeypatch.context() as long_ago:
        long_ago.setattr(time, "time_ns", lambda: time_ns() - 20 * 86_400 * 10**9)
        async with _scheduler(url) as first:
            batch = await first.submit_many("double", [{"n": 1}] * 35)
            await batch.wait(timeout_s=30)
    async with _scheduler(url):
        pass
    async with AsyncClient(url) as client:
        with pytest.raises(UnknownTask):
            await client.status(batch[0].id)


async def test_a_page_of_items_beyond_the_largest_index_is_empty(postgres: PostgresServer) -> None:
    step = {"id": "twice", "handler": "double", "foreach": "[1]", "args": {"n": "${item}"}}
    async with _scheduler(postgres.fresh()) as scheduler:
        run = await scheduler.run_workflow({"name": "flow", "steps": [step]})
        await run.result(timeout_s=30)
        assert await view_of(scheduler).ask(RunStepItems(decode(run.id, "run"), "twice", 1 << 40, 10)) == []
