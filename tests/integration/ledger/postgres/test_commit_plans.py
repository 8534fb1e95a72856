"""A commit looks up the rows that it changes, whatever the statistics say and however its tables have grown."""

from contextlib import closing

import psycopg
import pytest

from tests.conformance.ledger.ledger_owner import LedgerOwner
from tests.servers.postgres import served
from wsaios.ledger.postgres.driver.address import address_of
from wsaios.ledger.postgres.driver.session import Session, Statement, named
from wsaios.ledger.postgres.ledger import PostgresLedger

JOINS = (
    "shards_grow",
    "tasks_pass",
    "tasks_change",
    "outcomes_add",
    "steps_remove",
    "answers_change",
    "facts_put",
    "facts_remove",
    "records_remove",
)


async def test_a_table_that_was_vacuumed_while_empty_is_not_scanned(postgres):
    url = postgres.fresh()
    with closing(PostgresLedger(url)) as ledger:
        LedgerOwner(ledger)
    writes = named("commit")
    explanations = {}
    for name in JOINS:
        arguments = ", ".join("NULL" for _ in writes[name].parameters)
        explanations[name] = Statement(f"EXPLAIN EXECUTE {name}({arguments})", ())
    session = await Session.open(address_of(url), explanations, "owner")
    try:
        await session.script("VACUUM ANALYZE shard, live, step, answer_entry, fact, fact_log, record")
        for name in JOINS:
            await session.script(f"PREPARE {name} AS {writes[name].text}")
            plan = "\n".join(line for (line,) in await session.rows(name))
            assert "Index Cond" in plan, plan
            assert "Join Filter" not in plan, plan
    finally:
        await session.close()


@pytest.fixture
def unshared():
    """A server without other sessions. Any older snapshot, even autovacuum's, keeps VACUUM from removing dead rows."""
    with served(durable=False) as server:
        with psycopg.connect(server.url(), autocommit=True) as connection:
            connection.execute("ALTER SYSTEM SET autovacuum = off")
            connection.execute("SELECT pg_reload_conf()")
        yield server


async def test_a_commit_reads_few_pages_of_the_owner_table_once_a_long_transaction_has_ended(unshared):
    url = unshared.fresh()
    with closing(PostgresLedger(url)) as ledger:
        epoch = LedgerOwner(ledger).epoch
    pages_read = Statement(
        "SELECT pg_stat_get_xact_blocks_fetched('owner'::regclass), pg_relation_size('owner') / 8192", ()
    )
    session = await Session.open(address_of(url), {**named("commit", "recovery"), "pages_read": pages_read}, "owner")
    advance = {"epoch": epoch, "id_high": 0, "now_us": 0, "lease_us": 1}
    try:
        with psycopg.connect(unshared.url()) as long:
            long.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
            await session.script(
                "DO $$ BEGIN FOR step IN 1..2000 LOOP UPDATE owner SET pid = step WHERE one = 1; END LOOP; END $$"
            )
        await session.script("VACUUM (TRUNCATE false) owner")
        await session.script("BEGIN")
        ((before, size),) = await session.rows("pages_read")
        assert await session.change("owner_advance", advance) == 1
        await session.rows("owner_now")
        ((after, _),) = await session.rows("pages_read")
        assert 0 < after - before < size / 2
    finally:
        await session.close()
