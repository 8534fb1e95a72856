"""A commit looks up the rows that it changes, even if the statistics say that their table is empty."""

from contextlib import closing

from tests.conformance.ledger.ledger_owner import LedgerOwner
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
        await session.script("VACUUM ANALYZE shard, live, step, answer_entry, fact, record")
        for name in JOINS:
            await session.script(f"PREPARE {name} AS {writes[name].text}")
            plan = "\n".join(line for (line,) in await session.rows(name))
            assert "Index Cond" in plan, plan
            assert "Join Filter" not in plan, plan
    finally:
        await session.close()
