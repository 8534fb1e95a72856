"""A database with a ledger can be published with all its tables, and a scheduler can continue on the subscriber."""

import random
import re
import time
from contextlib import closing
from itertools import count

import psycopg
import pytest

from tests.architecture.modules import ROOT
from tests.conformance.ledger.ledger_owner import LedgerOwner, batch, outcome, shard, task
from tests.integration.ledger.copying.content import fill
from tests.integration.ledger.postgres.older import stop_migrations_at
from tests.polling import until
from tests.servers.postgres import served
from wsaios import AsyncClient, Client, Scheduler
from wsaios.ledger.postgres.driver.address import address_of
from wsaios.ledger.postgres.ledger import PostgresLedger
from wsaios.ledger.postgres.partitions import DAY_US, day_of, first_id, start_us
from wsaios.ledger.statements import migrations

TIMEOUT_S = 60
TABLES = """
    SELECT relname FROM pg_class WHERE relnamespace = current_schema()::regnamespace
        AND relkind IN ('r', 'p') AND relpersistence = 'p' AND NOT relispartition
"""
WITHOUT_IDENTITY = """
    SELECT relname FROM pg_class WHERE relnamespace = current_schema()::regnamespace
        AND relkind IN ('r', 'p') AND relpersistence = 'p' AND NOT (relreplident = 'd' AND EXISTS (
            SELECT FROM pg_index WHERE indrelid = pg_class.oid AND indisprimary AND indimmediate AND NOT EXISTS (
                SELECT FROM pg_attribute WHERE attrelid = indrelid AND attnum = ANY (indkey) AND attgenerated <> ''
            )
        ))
    ORDER BY relname
"""
PARTITIONS = "SELECT count(*) FROM pg_inherits WHERE inhparent = 'outcome'::regclass"
_numbers = count()


def connect(url):
    address = address_of(url)
    return psycopg.connect(address.dsn, autocommit=True, options=f"-c search_path={address.schema}")


def from_manual(word):
    """Return the manual's block of SQL that has this word."""
    page = (ROOT / "docs/explanation/postgres.md").read_text("utf-8")
    (block,) = [block for block in re.findall(r"```sql\n(.*?)```", page, re.DOTALL) if word in block]
    return block


def content(connection):
    tables = [name for (name,) in connection.execute(TABLES)]
    return {name: sorted(connection.execute(f"SELECT stored::text FROM {name} AS stored")) for name in tables}


class Replication:
    """Two databases of one server. The first is empty until a test creates a ledger in it."""

    def __init__(self, server):
        self._server = server
        number = next(_numbers)
        self._source_name = f"source_{number}"
        self._target_name = f"target_{number}"
        with psycopg.connect(server.url(), autocommit=True) as admin:
            admin.execute(f"CREATE DATABASE {self._source_name}")
            admin.execute(f"CREATE DATABASE {self._target_name}")
        self.source_url = server.url(self._source_name)
        self.target_url = server.url(self._target_name)
        self.source = connect(self.source_url)
        self.target = connect(self.target_url)

    def subscribe(self):
        self._server.copy_schema(self._source_name, self._target_name)
        self.source.execute(from_manual("CREATE PUBLICATION"))
        # A subscription cannot create its own slot on the same server.
        self.source.execute("SELECT pg_create_logical_replication_slot(%s, 'pgoutput')", [self._target_name])
        self.target.execute(
            f"CREATE SUBSCRIPTION {self._target_name} CONNECTION '{self.source_url}' PUBLICATION everything "
            "WITH (create_slot = false)"
        )
        copying = "SELECT count(*) FROM pg_subscription_rel WHERE srsubstate NOT IN ('s', 'r')"
        until(lambda: self.target.execute(copying).fetchone() == (0,), timeout_s=TIMEOUT_S)

    def catch_up(self):
        """Wait until both databases have the same rows, and return them by table."""
        expected = content(self.source)
        until(
            lambda: [name for name, rows in content(self.target).items() if rows != expected[name]],
            lambda differing: not differing,
            timeout_s=TIMEOUT_S,
        )
        return expected

    def unsubscribe(self):
        self.target.execute(f"DROP SUBSCRIPTION IF EXISTS {self._target_name}")

    def close(self):
        self.unsubscribe()
        self.source.close()
        self.target.close()


@pytest.fixture(scope="module")
def server():
    with served(durable=False) as running:
        running.allow_publications()
        yield running


@pytest.fixture
def replication(server):
    with closing(Replication(server)) as made:
        yield made


def owner_on(day, url):
    ledger = PostgresLedger(url)
    owner = LedgerOwner(ledger, ledger.open(start_us(day), "the suite"))
    owner.now_us = start_us(day)
    return owner


def finish_task(owner, task_id, home):
    (row,) = owner.add(task(task_id, shard=home), spilled=[(task_id, 0, "[]")])
    owner.end(outcome(row, ended_us=owner.now_us))


def test_every_table_has_a_primary_key_without_generated_columns(postgres):
    url = postgres.fresh()
    with closing(PostgresLedger(url)) as ledger, connect(url) as connection:
        LedgerOwner(ledger)
        assert connection.execute(WITHOUT_IDENTITY).fetchall() == []
        connection.execute("CREATE TABLE keyless (a int)")
        connection.execute("CREATE TABLE computed (a int, b int GENERATED ALWAYS AS (a) STORED PRIMARY KEY)")
        assert connection.execute(WITHOUT_IDENTITY).fetchall() == [("computed",), ("keyless",)]


@pytest.mark.slow
@pytest.mark.regression
def test_the_subscriber_gets_the_changes_of_every_table(replication):
    with closing(PostgresLedger(replication.source_url)) as ledger:
        LedgerOwner(ledger)
    replication.subscribe()
    fill(replication.source_url, random.Random(1))
    with Client(replication.source_url) as client:
        client.submit("waits")
    tables = replication.catch_up()
    assert [name for name, rows in tables.items() if not rows] == [], "let `fill` write to every table"
    for name in tables:
        replication.source.execute(f"DELETE FROM {name}")
    assert not any(replication.catch_up().values())


@pytest.mark.slow
def test_the_manuals_query_tells_when_the_subscriber_has_caught_up(replication):
    def caught_up():
        return [is_done for _, is_done in replication.source.execute(from_manual("confirmed_flush_lsn"))]

    with closing(PostgresLedger(replication.source_url)) as ledger:
        LedgerOwner(ledger)
    replication.subscribe()
    until(lambda: caught_up() == [True], timeout_s=TIMEOUT_S)
    with Client(replication.source_url) as client, replication.target.transaction():
        replication.target.execute("LOCK TABLE intake")
        client.submit("waits")
        assert caught_up() == [False]
    until(lambda: caught_up() == [True], timeout_s=TIMEOUT_S)
    assert content(replication.target) == content(replication.source)


@pytest.mark.slow
@pytest.mark.regression
def test_the_subscriber_follows_new_partitions_and_their_pruning(replication):
    first_day = day_of(time.time_ns() // 1000) - 30
    owner_on(first_day, replication.source_url).ledger.close()
    replication.subscribe()
    # The subscriber has partitions for the first of these days, and none for the others.
    days = [first_day, first_day + 2, first_day + 4]
    for day in days:
        owner = owner_on(day, replication.source_url)
        with closing(owner.ledger):
            owner.write(shards=[shard(day)])
            finish_task(owner, first_id(day) + 1, day)
    kept_id = first_id(days[-1]) + 3
    owner = owner_on(days[-1], replication.source_url)
    with closing(owner.ledger):
        kept = batch(kept_id - 1, keep=True, rows=1, ended={6: 1}, ranges=[(kept_id, kept_id)])
        owner.write(shards=[shard(1, batch=kept.id)], batches=[kept])
        finish_task(owner, kept_id, 1)
    assert len(replication.catch_up()["outcome"]) == 4

    owner = owner_on(first_day + 20, replication.source_url)
    with closing(owner.ledger):
        for hours in (0, 2):
            owner.ledger.prune(start_us(first_day + 10) + hours * DAY_US // 24, 1000, [])
    assert len(replication.catch_up()["outcome"]) == 1
    # The day of the kept batch, today, tomorrow and the default partition.
    assert replication.source.execute(PARTITIONS).fetchone() == (4,)
    assert PostgresLedger(replication.target_url).check() == []


@pytest.mark.slow
@pytest.mark.regression
async def test_a_scheduler_continues_on_the_subscriber(replication):
    def scheduler_on(url):
        scheduler = Scheduler(url)
        scheduler.add_handler("double", lambda number: 2 * number)
        return scheduler

    async with scheduler_on(replication.source_url) as scheduler:
        scheduler.state.set("visits", 1)
        replication.subscribe()
        scheduler.state.set("visits", 2)
        finished = await scheduler.submit("double", {"number": 1}, idempotency_key="once")
        await finished.result(timeout_s=TIMEOUT_S)
    async with AsyncClient(replication.source_url) as client:
        waiting = [await client.submit("double", {"number": number}) for number in (2, 3)]
    replication.catch_up()
    for (statement,) in replication.source.execute(from_manual("setval")):
        replication.target.execute(statement)
    replication.unsubscribe()

    async with AsyncClient(replication.target_url) as client:
        # Without the sequences, these would take the positions of the tasks that wait in the intake.
        waiting += [await client.submit("double", {"number": number}) for number in (4, 5)]
    async with scheduler_on(replication.target_url) as scheduler:
        assert scheduler.state.get("visits") == 2
        scheduler.state.set("visits", 3)
        assert (await scheduler.submit("double", {"number": 1}, idempotency_key="once")).id == finished.id
        results = [await scheduler.result(handle.id, timeout_s=TIMEOUT_S) for handle in waiting]
        assert results == [4, 6, 8, 10]
    assert PostgresLedger(replication.target_url).check() == []


def test_a_role_that_owns_nothing_skips_the_migration_and_warns_once_facts_are_published(postgres, monkeypatch, caplog):
    url = postgres.fresh()
    schema = address_of(url).schema
    role = f"{schema}_writer"
    with monkeypatch.context() as older, closing(PostgresLedger(url)) as ledger:
        stop_migrations_at(20, older)
        LedgerOwner(ledger).write(facts=[("state", "visits", 1)])

    def visit(number):
        caplog.clear()
        with closing(PostgresLedger(f"{postgres.url(user=role)}?schema={schema}")) as ledger:
            owner = LedgerOwner(ledger)
            assert owner.opening.facts == [("state", "visits", number - 1)]
            owner.write(facts=[("state", "visits", number)])
        return [message for message in caplog.messages if "replication" in message]

    with connect(url) as admin:
        admin.execute(f"CREATE ROLE {role} LOGIN; GRANT USAGE, CREATE ON SCHEMA {schema} TO {role}")
        admin.execute(f"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {schema} TO {role}")
        assert visit(2) == []
        admin.execute(f"CREATE PUBLICATION {schema} FOR TABLE fact WITH (publish = 'insert')")
        (warning,) = visit(3)
        assert f"0021_replicated_facts.sql as the tables' owner, with search_path set to {schema}" in warning
        for number in (4, 5):
            admin.execute(migrations("postgres")[20])
            assert visit(number) == []
        admin.execute(f"DROP PUBLICATION {schema}")


@pytest.mark.slow
@pytest.mark.regression
@pytest.mark.parametrize(
    "published, first_version, is_row_by_row",
    [
        ("TABLE orders", 13, False),
        ("TABLE outcome", 13, True),
        ("TABLE payload_rest", 13, True),
        ("TABLES IN SCHEMA CURRENT_SCHEMA", 15, True),
        ("TABLE outcome WHERE (state = 7) WITH (publish_via_partition_root = true)", 15, False),
        ("TABLE outcome (state) WITH (publish_via_partition_root = true)", 15, False),
        ("TABLE outcome WHERE (state = 7) WITH (publish_via_partition_root = true, publish = 'insert')", 15, True),
    ],
)
def test_an_old_day_is_pruned_while_a_table_of_the_application_is_locked(
    postgres, published, first_version, is_row_by_row
):
    url = postgres.fresh()
    schema = address_of(url).schema
    day = day_of(time.time_ns() // 1000) - 30
    with connect(url) as admin:
        if admin.info.server_version < first_version * 10_000:
            pytest.skip(f"this publication needs PostgreSQL {first_version}")
        owner = owner_on(day, url)
        with closing(owner.ledger):
            owner.write(shards=[shard(1)])
            finish_task(owner, first_id(day) + 1, 1)
        (partition,) = admin.execute("SELECT tableoid::regclass::text FROM outcome").fetchone()
        admin.execute("CREATE TABLE orders (id int PRIMARY KEY)")
        admin.execute(f"CREATE PUBLICATION {schema} FOR {published}")
        owner = owner_on(day + 20, url)
        with closing(owner.ledger), admin.transaction():
            admin.execute("LOCK TABLE orders")
            owner.ledger.prune(start_us(day + 10), 1000, [])
        admin.execute(f"DROP PUBLICATION {schema}")
        assert admin.execute("SELECT count(*) FROM outcome").fetchone() == (0,)
        assert admin.execute("SELECT to_regclass(%s) IS NOT NULL", [partition]).fetchone() == (is_row_by_row,)
