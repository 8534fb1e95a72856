"""The server's NOTIFY queue is full. It holds 8 GB, so a database of the test's own replaces the two functions."""

import asyncio
import secrets
from contextlib import AsyncExitStack

import asyncpg
import pytest

from tests.polling import eventually
from wsaios import Scheduler
from wsaios.sdk.admin import health
from wsaios.transport.postgres import worker_messages

FULL_QUEUE = """
ALTER FUNCTION pg_catalog.pg_notify RENAME TO replaced_notify;
CREATE FUNCTION pg_catalog.pg_notify(text, text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
    RAISE 'too many notifications in the NOTIFY queue' USING ERRCODE = '54000';
END $$;
ALTER FUNCTION pg_catalog.pg_notification_queue_usage RENAME TO replaced_usage;
CREATE FUNCTION pg_catalog.pg_notification_queue_usage() RETURNS float8 LANGUAGE sql AS 'SELECT 1.0';
"""


async def execute(url, statement):
    connection = await asyncpg.connect(url)
    try:
        await connection.execute(statement)
    finally:
        await connection.close()


@pytest.fixture
async def url(postgres):
    database = f"full_{secrets.token_hex(4)}"
    await execute(postgres.url(), f"CREATE DATABASE {database}")
    async with Scheduler(postgres.url(database)):
        pass
    await execute(postgres.url(database), FULL_QUEUE)
    return postgres.url(database)


async def test_messages_still_travel_and_doctor_names_the_cause(url, monkeypatch):
    monkeypatch.setattr(worker_messages, "_POLL_S", 0.05)
    monkeypatch.setattr(health, "downloaded", list)
    received = []
    leader = worker_messages.TableSchedulerTransport(url, pytest.fail)
    worker = worker_messages.TableWorkerTransport(url, pytest.fail)
    async with AsyncExitStack() as stack:
        stack.push_async_callback(leader.close)
        stack.push_async_callback(worker.close)
        await leader.open(received.append)
        await worker.open("one", received.append)
        worker.send(b"outcome")
        assert await eventually(lambda: received) == [b"outcome"]
    (problem,) = (await asyncio.to_thread(health.examine, url)).wrong
    assert "NOTIFY queue is 100% full" in problem.what
