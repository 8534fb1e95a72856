"""A migration that builds indexes may outlast every timeout, and needs rights that an owner may lack."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg
import pytest

from tests.conformance.ledger.ledger_owner import LedgerOwner, batch, outcome, shard, task
from tests.integration.ledger.postgres.older import stop_migrations_at
from tests.polling import until
from wsaios.kernel.batches.answer_index import IndexEntry
from wsaios.kernel.errors import LedgerOwned, LedgerUnavailable
from wsaios.kernel.ports.ledger import EntriesOfRequests, LastOccurrences
from wsaios.ledger.postgres.driver.address import address_of
from wsaios.ledger.postgres.ledger import PostgresLedger
from wsaios.ledger.statements import migrations

WAIT_FOR_TEST = "SET LOCAL lock_timeout = 0; LOCK TABLE release"
IS_WAITING = "SELECT 1 FROM pg_locks WHERE relation = 'release'::regclass AND NOT granted"


@pytest.mark.slow
@pytest.mark.regression
def test_a_long_migration_survives_timeouts_and_another_successor_of_a_dead_owner(postgres, monkeypatch):
    url = postgres.fresh()
    with closing(PostgresLedger(url)) as dead:
        LedgerOwner(dead)
    monkeypatch.setattr("wsaios.ledger.postgres.schema.migrations", lambda name: [*migrations(name), WAIT_FOR_TEST])
    monkeypatch.setattr("wsaios.ledger.postgres.driver.watchdog.SILENT_S", 1.0)
    monkeypatch.setattr("wsaios.ledger.postgres.driver.session._RESPONSE_TIMEOUT_S", 2.0)
    monkeypatch.setattr("wsaios.ledger.postgres.leadership.UPGRADE_WAIT_S", 3.0)
    with (
        closing(PostgresLedger(f"{url}&options=-cstatement_timeout%3D2000")) as first,
        closing(PostgresLedger(url, lock_wait_s=0.1)) as second,
        ThreadPoolExecutor() as pool,
        psycopg.connect(postgres.url(), autocommit=True) as admin,
    ):
        admin.execute(f"SET search_path = {address_of(url).schema}")
        admin.execute("UPDATE owner SET lease_until_us = 1, clean = false, started = 'earlier'")
        with admin.transaction():
            admin.execute("LOCK TABLE release")
            opened = pool.submit(first.open, 1, "first")
            until(lambda: admin.execute(IS_WAITING).fetchone())
            with pytest.raises(LedgerOwned, match="migrating"):
                pool.submit(second.open, 1, "second").result(timeout=60)
        assert opened.result().epoch == 2


def test_a_role_that_does_not_own_the_tables_migrates_without_the_indexes_and_warns(postgres, monkeypatch, caplog):
    url = postgres.fresh()
    schema = address_of(url).schema
    role = f"{schema}_writer"
    scripts = ("0020_tasks_by_shard.sql", "0022_answers_by_batch.sql", "0024_stored_work.sql")
    with monkeypatch.context() as older, closing(PostgresLedger(url)) as ledger:
        stop_migrations_at(18, older)
        LedgerOwner(ledger)
    with (
        psycopg.connect(postgres.url(), autocommit=True) as admin,
        closing(PostgresLedger(f"{postgres.url(user=role)}?schema={schema}")) as ledger,
    ):
        admin.execute(f"SET search_path = {schema}; CREATE ROLE {role} LOGIN")
        for objects in ("SCHEMA", "ALL TABLES IN SCHEMA", "ALL SEQUENCES IN SCHEMA"):
            admin.execute(f"GRANT ALL ON {objects} {schema} TO {role}")
        admin.execute(f"REVOKE CREATE ON SCHEMA {schema} FROM {role}")
        with (
            closing(PostgresLedger(f"{postgres.url(user=role)}?schema={schema}")) as refused,
            pytest.raises(LedgerUnavailable, match="grant it CREATE on the schema"),
        ):
            refused.open(1, "without the privilege")
        admin.execute(f"GRANT CREATE ON SCHEMA {schema} TO {role}")
        caplog.clear()
        owner = LedgerOwner(ledger)
        migrated, *warnings = caplog.messages
        assert "from schema 18 to" in migrated
        for warning, script in zip(warnings, scripts, strict=True):
            assert f"{script} as the tables' owner, with search_path set to {schema}" in warning
        entries = [IndexEntry(number, number, "m", "d", job="j") for number in (50, 51)]
        owner.write(batches=[batch(50), batch(51)], entries=entries)
        assert owner.ask(EntriesOfRequests((("d", 0),), only_newest=True)).entries == entries[1:]
        assert owner.ask(LastOccurrences(50, ("d", "other"))).occurrences == {"d": 0}
        owner.write(shards=[shard(1)])
        owner.end(outcome(owner.add(task(1))[0]))
        totals = ledger.reads().tenant_totals("default", False)
        assert totals.size_bytes > 0
        for script in scripts * 2:  # running one again does no harm
            admin.execute(migrations("postgres")[int(script[:4]) - 1])
        assert admin.execute("SELECT to_regclass('outcome_by_shard') IS NOT NULL").fetchone() == (True,)
        assert ledger.reads().tenant_totals("default", False) == totals
        ledger.close()
        LedgerOwner(ledger)
        assert caplog.messages == [migrated, *warnings]
