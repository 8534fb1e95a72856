"""Submitting inside a transaction of one's own, with the drivers that people use."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from itertools import pairwise
from typing import Any

import asyncpg
import psycopg
import pytest
from psycopg.rows import dict_row, scalar_row

from tests.acceptance.postgres.owners import ask
from tests.integration.transport.clients.owners import Owner
from tests.integration.transport.intake.committing import committed
from tests.servers.postgres import PostgresServer
from wsaios import AsyncClient, Client, submit_in
from wsaios.kernel.errors import (
    IdempotencyConflict,
    InvalidInput,
    LedgerTooNew,
    LedgerUnavailable,
    TaskFailed,
    UnknownTask,
)
from wsaios.ledger.postgres.driver.address import channel_of
from wsaios.ledger.statements import migrations

Opened = tuple[Any, Callable[[str], Awaitable[object]]]


@asynccontextmanager
async def by_asyncpg(url: str) -> AsyncIterator[Opened]:
    connection = await asyncpg.connect(url)
    yield connection, connection.execute
    await connection.close()


@asynccontextmanager
async def by_asyncpg_pool(url: str) -> AsyncIterator[Opened]:
    async with asyncpg.create_pool(url, min_size=1, max_size=2) as pool, pool.acquire() as connection:
        yield connection, connection.execute


@asynccontextmanager
async def by_psycopg(url: str) -> AsyncIterator[Opened]:
    async with await psycopg.AsyncConnection.connect(url, autocommit=True) as connection:
        yield connection, connection.execute


@asynccontextmanager
async def by_psycopg_with_dicts(url: str) -> AsyncIterator[Opened]:
    async with await psycopg.AsyncConnection.connect(url, autocommit=True, row_factory=dict_row) as connection:
        yield connection, connection.execute


@asynccontextmanager
async def by_psycopg_that_knows_no_encoding(url: str) -> AsyncIterator[Opened]:
    async with await psycopg.AsyncConnection.connect(url, autocommit=True, client_encoding="SQL_ASCII") as connection:
        yield connection, connection.execute


@asynccontextmanager
async def by_blocking_psycopg(url: str) -> AsyncIterator[Opened]:
    with psycopg.connect(url, autocommit=True) as connection:

        async def execute(text: str) -> object:
            return connection.execute(text)

        yield connection, execute


class TheirRecord(asyncpg.Record):
    """One that gives nothing away by its place."""

    def __iter__(self) -> Any:
        return iter(self.keys())


class TheirAsyncConnection(psycopg.AsyncConnection[Any]):
    """Of a module of the user's own."""


class TheirConnection(psycopg.Connection[Any]):
    """Of a module of the user's own."""


@asynccontextmanager
async def by_asyncpg_with_records_of_their_own(url: str) -> AsyncIterator[Opened]:
    connection = await asyncpg.connect(url, record_class=TheirRecord)
    yield connection, connection.execute
    await connection.close()


@asynccontextmanager
async def by_psycopg_of_their_own(url: str) -> AsyncIterator[Opened]:
    async with await TheirAsyncConnection.connect(url, autocommit=True, row_factory=scalar_row) as connection:
        yield connection, connection.execute


@asynccontextmanager
async def by_blocking_psycopg_of_their_own(url: str) -> AsyncIterator[Opened]:
    with TheirConnection.connect(url, autocommit=True, cursor_factory=psycopg.RawCursor) as connection:

        async def execute(text: str) -> object:
            return connection.execute(text.encode())

        yield connection, execute


Open = Callable[[str], AbstractAsyncContextManager[Opened]]
WAYS = [
    by_asyncpg,
    by_asyncpg_pool,
    by_asyncpg_with_records_of_their_own,
    by_psycopg,
    by_psycopg_with_dicts,
    by_psycopg_of_their_own,
    by_psycopg_that_knows_no_encoding,
    by_blocking_psycopg,
    by_blocking_psycopg_of_their_own,
]


@pytest.fixture
def schema(url: str) -> str:
    return url.partition("schema=")[2]


@pytest.mark.parametrize("way", WAYS)
async def test_a_task_exists_when_its_transaction_commits_and_not_before(
    postgres: PostgresServer, schema: str, owner: Owner, client: AsyncClient, way: Open
) -> None:
    async with way(postgres.url()) as (connection, execute):
        await execute("BEGIN")
        task = await submit_in(connection, "shout", {"text": "käse"}, schema=schema, priority=3)
        with pytest.raises(UnknownTask):
            await client.status(task)
        await execute("COMMIT")
        assert await client.result(task, timeout_s=20) == "KÄSE"
        assert (await client.status(task)).priority == 3
        await execute("BEGIN")
        gone = await submit_in(connection, "echo", {"value": 1}, schema=schema, idempotency_key="k")
        await execute("ROLLBACK")
        with pytest.raises(UnknownTask):
            await client.status(gone)
        again = await committed(connection, "echo", {"value": 2}, schema=schema, idempotency_key="k")
        assert again != gone
        assert await client.result(again, timeout_s=20) == 2


def test_blocking_code_submits_without_an_event_loop(postgres: PostgresServer, url: str, schema: str) -> None:
    with Client(url) as client, psycopg.connect(postgres.url()) as connection:
        client.submit("echo", {"value": 0})  # makes the ledger
        with connection.transaction():
            task = submit_in(connection, "echo", {"value": 1}, schema=schema, idempotency_key="k")
            child = submit_in(connection, "echo", {"value": 2}, schema=schema, depends_on=task)
            with pytest.raises(IdempotencyConflict, match=task):
                submit_in(connection, "echo", {"value": 9}, schema=schema, idempotency_key="k")
            assert connection.execute("SELECT %s", [task]).fetchone() == (task,)
        assert [client.status(each).state for each in (task, child)] == ["pending", "pending"]
        with psycopg.connect(postgres.url()) as other, other.transaction(force_rollback=True):
            gone = submit_in(other, "echo", {"value": 3}, schema=schema)
        with pytest.raises(UnknownTask):
            client.status(gone)


@pytest.mark.parametrize("way", WAYS)
async def test_a_connection_without_a_transaction_is_refused_for_no_rollback_would_take_the_task_back(
    postgres: PostgresServer, schema: str, owner: Owner, way: Open
) -> None:
    async with way(postgres.url()) as (connection, _):
        with pytest.raises(InvalidInput, match="no transaction is open on it"):
            await submit_in(connection, "echo", {"value": 1}, schema=schema)


def test_what_is_no_connection_is_refused_without_an_event_loop() -> None:
    odd: Any = object()
    with pytest.raises(InvalidInput, match="must be the asyncpg or psycopg connection"):
        submit_in(odd, "echo", {})


def test_a_connection_of_psycopg2_is_refused_with_the_driver_to_use() -> None:
    connection = type("connection", (), {"__module__": "psycopg2.extensions"})()
    with pytest.raises(InvalidInput, match="use psycopg 3 in place of psycopg2"):
        submit_in(connection, "echo", {})


async def test_what_is_refused_leaves_the_transaction_as_it_was(
    postgres: PostgresServer, schema: str, owner: Owner, client: AsyncClient
) -> None:
    connection = await asyncpg.connect(postgres.url())
    async with connection.transaction():
        first = await submit_in(connection, "echo", {"value": 1}, schema=schema, idempotency_key="k")
        assert await submit_in(connection, "echo", {"value": 1}, schema=schema, idempotency_key="k") == first
        child = await submit_in(connection, "echo", {"value": 2}, schema=schema, depends_on=first)
        with pytest.raises(IdempotencyConflict, match=first):
            await submit_in(connection, "echo", {"value": 9}, schema=schema, idempotency_key="k")
        with pytest.raises(InvalidInput, match="no task task_0000000000001"):
            await submit_in(connection, "echo", {}, schema=schema, depends_on="task_0000000000001")
        with pytest.raises(InvalidInput, match="max_attempts"):
            await submit_in(connection, "echo", {}, schema=schema, max_attempts=0)
        with pytest.raises(InvalidInput, match="arguments"):
            await submit_in(connection, "echo", {"value": object()}, schema=schema)
    await connection.close()
    assert [await client.result(number, timeout_s=20) for number in (first, child)] == [1, 2]
    assert (await client.overview()).ended == {"succeeded": 2}


async def test_a_missing_ledger_a_bad_schema_name_or_a_wrong_connection_is_refused(
    postgres: PostgresServer, schema: str
) -> None:
    connection = await asyncpg.connect(postgres.url())
    with pytest.raises(LedgerUnavailable, match="has no ledger"):
        await committed(connection, "echo", {}, schema=schema)
    with pytest.raises(InvalidInput, match="lower-case"):
        await committed(connection, "echo", {}, schema='x"; DROP TABLE live')
    await connection.close()
    for odd in (None, 7, "postgresql://me@host/work"):
        with pytest.raises(InvalidInput, match="must be the asyncpg or psycopg connection"):
            await submit_in(odd, "echo", {})


@pytest.mark.parametrize("way", [by_asyncpg, by_psycopg, by_blocking_psycopg])
@pytest.mark.parametrize("newer", [False, True])
async def test_a_ledger_of_another_version_is_refused_and_the_transaction_continues(
    postgres: PostgresServer, url: str, schema: str, client: AsyncClient, way: Open, newer: bool
) -> None:
    await client.submit("echo", {"value": 0})
    known = len(migrations("postgres"))
    other = f"INSERT INTO migration VALUES ({known + 1})" if newer else "DELETE FROM migration WHERE version > 9"
    error, found = (LedgerTooNew, known + 1) if newer else (LedgerUnavailable, 9)
    async with way(postgres.url()) as (connection, execute):
        # A statement that the driver has prepared must notice as well.
        for _ in range(10):
            await committed(connection, "echo", {"value": 1}, schema=schema)
        await ask(postgres, url, other)
        await execute("BEGIN")
        with pytest.raises(error, match=f"has schema {found}, but this version (supports only up to|needs) {known}"):
            await submit_in(connection, "echo", {"value": 2}, schema=schema, idempotency_key="k")
        await execute("SELECT 1")
        await execute("COMMIT")
    assert await ask(postgres, url, "SELECT count(*), (SELECT count(*) FROM idempotency) FROM intake") == [(11, 0)]


@pytest.mark.slow
@pytest.mark.regression
async def test_a_pool_is_refused_for_it_would_commit_elsewhere(
    postgres: PostgresServer, schema: str, owner: Owner
) -> None:
    async with asyncpg.create_pool(postgres.url(), min_size=1, max_size=2) as pool:
        with pytest.raises(
            InvalidInput, match=r"with a pool: the result of asyncpg.s acquire\(\).*, not asyncpg.pool.Pool"
        ):
            await submit_in(pool, "echo", {"value": 1}, schema=schema)
    assert await ask(postgres, f"x?schema={schema}", "SELECT * FROM intake") == []


@pytest.mark.slow
async def test_another_user_of_the_database_may_submit_with_few_rights(
    postgres: PostgresServer, schema: str, owner: Owner, client: AsyncClient
) -> None:
    master = await asyncpg.connect(postgres.url())
    await master.execute(f"""
        CREATE ROLE clerk LOGIN;
        GRANT USAGE ON SCHEMA {schema} TO clerk;
        GRANT SELECT ON {schema}.live, {schema}.outcome, {schema}.migration TO clerk;
        GRANT SELECT, INSERT ON {schema}.intake TO clerk;
        GRANT SELECT, INSERT, UPDATE ON {schema}.idempotency TO clerk;
        GRANT SELECT, UPDATE ON SEQUENCE {schema}.intake_id TO clerk;
    """)
    clerk = await asyncpg.connect(postgres.url(user="clerk"))
    first = await committed(clerk, "echo", {"value": 1}, schema=schema, idempotency_key="k")
    task = await committed(clerk, "echo", {"value": 2}, schema=schema, depends_on=first)
    assert await client.result(task, timeout_s=20) == 2
    # The key's own time is over, but its task has only just ended.
    await master.execute(f"UPDATE {schema}.idempotency SET until_us = 1")
    assert await committed(clerk, "echo", {"value": 1}, schema=schema, idempotency_key="k") == first
    await clerk.close()
    await master.execute("DROP OWNED BY clerk; DROP ROLE clerk")
    await master.close()


@pytest.mark.slow
async def test_a_scheduler_refuses_late_what_it_cannot_run(
    postgres: PostgresServer, schema: str, owner: Owner, client: AsyncClient
) -> None:
    connection = await asyncpg.connect(postgres.url())
    task = await committed(connection, "shout", {}, schema=schema)
    await connection.close()
    with pytest.raises(TaskFailed, match="needs 'text'"):
        await client.result(task, timeout_s=20)


@pytest.mark.slow
async def test_ids_are_unique_across_all_submitters(postgres: PostgresServer, schema: str, client: AsyncClient) -> None:
    tasks = [(await client.submit("echo", {"value": 0})).id]
    connections = [await asyncpg.connect(postgres.url()) for _ in range(4)]
    for _ in range(25):
        tasks += [await committed(connection, "echo", {"value": 1}, schema=schema) for connection in connections]
        tasks += [(await client.submit("echo", {"value": 2})).id]
    assert len(set(tasks)) == len(tasks)
    rows = await ask(postgres, f"x?schema={schema}", "SELECT first, last FROM intake ORDER BY first")
    assert all(one[1] < other[0] for one, other in pairwise(rows))
    for connection in connections:
        await connection.close()


@pytest.mark.slow
async def test_a_submission_that_is_cancelled_at_any_moment_blocks_nothing(
    postgres: PostgresServer, schema: str, client: AsyncClient
) -> None:
    await client.submit("echo", {"value": 0})
    watching, cancelled = await asyncpg.connect(postgres.url()), 0
    held = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND classid = 1465073994"
    begun = "SELECT state = 'active' FROM pg_stat_activity WHERE pid = $1"
    for place in range(40):
        connection = await asyncpg.connect(postgres.url())
        endless = f"DO $$ BEGIN LOOP PERFORM {schema}.intake_ids(1); END LOOP; END $$"
        asking = asyncio.create_task(connection.execute(endless))
        # The server forgets a cancel that comes before the statement, which would then never end.
        async with asyncio.timeout(30):
            while not await watching.fetchval(begun, connection.get_server_pid()):  # noqa: ASYNC110  # no event to await
                await asyncio.sleep(0.001)
        # Long enough to be in the middle of it, at another place each time.
        await asyncio.sleep(0.01 + place / 10_000)
        await watching.execute("SELECT pg_cancel_backend($1)", connection.get_server_pid())
        with suppress(asyncpg.QueryCanceledError):
            await asyncio.wait_for(asking, 30)
        cancelled += asking.done()
        assert await watching.fetchval(held) == 0
        await connection.close()
    await watching.close()
    assert cancelled == 40


@pytest.mark.slow
async def test_of_transactions_that_commit_together_few_notify(
    postgres: PostgresServer, schema: str, owner: Owner
) -> None:
    heard, channel = asyncio.Queue[str](), channel_of(schema, "in")
    async with by_asyncpg(postgres.url()) as (connection, execute):
        await connection.add_listener(channel, lambda *told: heard.put_nowait(told[-1]))
        begun = await connection.fetchval("SELECT clock_timestamp()")
        await execute("BEGIN")
        await submit_in(connection, "echo", {"value": 0}, schema=schema)
        await execute("ROLLBACK")
        await committed(connection, "echo", {"value": 0}, schema=schema)
        assert await asyncio.wait_for(heard.get(), 20) == ""
        for value in range(100):
            await committed(connection, "echo", {"value": value}, schema=schema)
        took = await connection.fetchval("SELECT clock_timestamp()") - begun
    assert heard.qsize() <= 20 * took.total_seconds()


@pytest.mark.slow
@pytest.mark.regression
async def test_clients_together_notify_no_more_than_one_does(
    postgres: PostgresServer, url: str, schema: str, owner: Owner
) -> None:
    async def submit_some() -> None:
        async with AsyncClient(url) as client:
            for value in range(20):
                await client.submit("echo", {"value": value})
                await asyncio.sleep(0.05)

    heard = list[str]()
    async with by_asyncpg(postgres.url()) as (connection, _):
        await connection.add_listener(channel_of(schema, "in"), lambda *told: heard.append(told[-1]))
        begun = await connection.fetchval("SELECT clock_timestamp()")
        await asyncio.gather(*(submit_some() for _ in range(8)))
        took = await connection.fetchval("SELECT clock_timestamp()") - begun
    # Clients that check at the same instant both send NOTIFY.
    assert 0 < len(heard) <= 2 * 20 * took.total_seconds()


@pytest.mark.slow
@pytest.mark.parametrize("then", ["RESET ALL", "SET TRANSACTION READ ONLY"])
async def test_what_a_transaction_sets_afterwards_does_not_fail_its_commit(
    postgres: PostgresServer, schema: str, owner: Owner, client: AsyncClient, then: str
) -> None:
    async with by_asyncpg(postgres.url()) as (connection, execute), connection.transaction():
        task = await submit_in(connection, "echo", {"value": 1}, schema=schema)
        await execute(then)
    assert await client.result(task, timeout_s=20) == 1


@pytest.mark.parametrize("table", ["intake", "intake_id", "idempotency", "live", "outcome", "migration", "copying"])
async def test_a_temporary_table_is_not_taken_for_one_of_the_ledger(
    postgres: PostgresServer, url: str, schema: str, client: AsyncClient, table: str
) -> None:
    parent = await client.submit("echo", {})
    async with by_asyncpg(postgres.url()) as (connection, execute):
        await execute(f"CREATE TEMPORARY TABLE {table} (theirs text)")
        task = await committed(connection, "echo", schema=schema, depends_on=parent.id, idempotency_key="k")
    assert (await client.status(task)).state == "pending"
    assert len(await ask(postgres, url, "SELECT 1 FROM idempotency")) == 1
