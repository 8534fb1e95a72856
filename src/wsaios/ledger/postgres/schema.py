"""Create, migrate and validate the schema of a PostgreSQL ledger.

Once a migration is running, neither the lease nor ``statement_timeout`` limits it, and new standbys wait for it. A role
that doesn't own the tables needs ``CREATE`` on the schema, and skips the migrations that need their owner.
"""

import asyncio
import logging
import time
from importlib.resources import files
from typing import Final

import asyncpg

from wsaios.kernel.errors import LedgerBroken, LedgerTooNew, LedgerUnavailable
from wsaios.kernel.ports.failpoints import Failpoint, nothing
from wsaios.ledger.postgres.commit import transaction
from wsaios.ledger.postgres.driver.session import Session
from wsaios.ledger.statements import FIRST_RELEASED, migrations, oldest_usable, warn_of_migration
from wsaios.ledger.transfer import unfinished

_MIGRATION_TIMEOUT_S: Final = 20.0
_PAUSE_S: Final = 0.5
UPGRADE_WAIT_S: Final = 60.0
_POLL_S: Final = 0.05
_SKIPPABLE: Final = (
    (
        "shard_indexes_missing",
        "0020_tasks_by_shard.sql",
        "lacks the indexes by tenant and handler, so lists and quotas read all tasks",
    ),
    (
        "facts_break_replication",
        "0021_replicated_facts.sql",
        "is published for logical replication, but a change of its state would stop the scheduler or the subscription",
    ),
    (
        "answer_index_missing",
        "0022_answers_by_batch.sql",
        "lacks the index of answers by batch, so each repeat of a batch is slower than the last",
    ),
    (
        "intake_forgets_keys",
        "0024_stored_work.sql",
        "lets a client reuse the idempotency key of a task that is unfinished or has just ended, once its time is up",
    ),
)
"""The migrations that need the tables' owner: the query that finds one missing, its file, and the consequence."""


async def tables_in(session: Session, ledger: str, schema: str) -> tuple[bool, bool]:
    """Return whether the schema contains a ledger's tables, and whether it contains any table.

    Raises:
        LedgerUnavailable: the current user lacks USAGE on the schema.
    """
    ((ours, any_table, barred),) = await session.rows("tables_there", schema=schema)
    if barred is not None:
        grant = f"GRANT USAGE ON SCHEMA {schema} TO {barred}"
        raise LedgerUnavailable(ledger, f"user {barred} has no access to its schema; have its owner run: {grant}")
    return ours, any_table


async def version_of(session: Session, ledger: str, schema: str) -> int:
    """Return the number of the last applied migration, or 0 for an empty or missing schema.

    Raises:
        LedgerBroken: the schema belongs to another program.
        LedgerTooNew: a newer version wrote it.
        LedgerUnavailable: the current user lacks USAGE on the schema.
    """
    ours, any_table = await tables_in(session, ledger, schema)
    if not ours:
        if any_table:
            raise LedgerBroken(ledger, f"schema {schema!r} has tables of another program; choose another with ?schema=")
        return 0
    known = len(migrations("postgres"))
    version = int(await session.value("schema_version"))
    if version > known:
        raise LedgerTooNew(ledger, version, known)
    return version


async def upgrade(session: Session, ledger: str, schema: str, failpoint: Failpoint = nothing) -> None:
    """Apply the missing migrations, all or none. The caller holds the ledger's lock.

    If the schema was renamed, also point its functions at the new name.

    Raises:
        LedgerBroken, LedgerTooNew: see `version_of`.
        LedgerUnavailable: a long transaction keeps the tables locked.
    """
    until_s = time.monotonic() + _MIGRATION_TIMEOUT_S
    missing = range(await version_of(session, ledger, schema) + 1, len(migrations("postgres")) + 1)
    while missing:
        try:
            # Building an index takes longer the more tasks there are.
            with session.watchdog.without_limit():
                await _advance(session, schema, missing, failpoint)
            warn_of_migration(ledger, missing[0] - 1, missing[-1])
            break
        except asyncpg.LockNotAvailableError as error:
            if time.monotonic() > until_s:
                reason = "this version must migrate its tables, but a long transaction is using them; end it"
                raise LedgerUnavailable(ledger, reason) from error
        await asyncio.sleep(_PAUSE_S)
    if mend := await session.value("schema_renamed", schema=schema):
        await session.script(mend)


async def _advance(session: Session, schema: str, versions: range, failpoint: Failpoint) -> None:
    """Apply the migrations in one transaction, because neither version could use a partly migrated ledger."""
    async with transaction(session):
        await session.change("schema_patience", {})
        await session.change("migration_announce", {})
        if 1 in versions and not await session.value("schema_there", schema=schema):
            await session.change("schema_make", {})
        for version in versions:
            await session.script(migrations("postgres")[version - 1])
            await session.change("schema_advanced", {"version": version})
        failpoint("open.migrating")


async def warn_of_skipped_migrations(session: Session, ledger: str, schema: str) -> None:
    """Log a warning for each change that the role that migrated the ledger was not allowed to make, if it matters."""
    for query, script, problem in _SKIPPABLE:
        if await session.value(query):
            logging.getLogger("wsaios").warning(
                "ledger %s %s; stop the scheduler, and run %s as the tables' owner, with search_path set to %s",
                ledger,
                problem,
                files("wsaios.ledger.postgres") / "migrations" / script,
                schema,
            )


async def require(session: Session, ledger: str, schema: str, *, any_schema: bool = False) -> None:
    """Check that a process that does not own the ledger can use its schema. Wait for a migration that is under way.

    Raises:
        LedgerBroken, LedgerTooNew: see `version_of`.
        LedgerUnavailable: the schema is missing, older or renamed; only a leader may fix that.
    """
    known = len(migrations("postgres"))
    version = await version_of(session, ledger, schema)
    usable = FIRST_RELEASED["postgres"] if any_schema else oldest_usable("postgres", known)
    until_s = time.monotonic() + UPGRADE_WAIT_S
    pending = True
    while version < usable and pending and time.monotonic() < until_s:
        if pending := await _is_upgrade_pending(session, version):
            await asyncio.sleep(_POLL_S)
        # Read it again in either case: the migration may have ended just before that check.
        version = await version_of(session, ledger, schema)
    if version == 0:
        raise LedgerUnavailable.missing(ledger)
    if version < usable:
        raise LedgerUnavailable.older(ledger, version, known)
    if await session.value("schema_renamed", schema=schema):
        raise LedgerUnavailable.renamed(ledger, schema)


async def _is_upgrade_pending(session: Session, version: int) -> bool:
    """Return whether another session holds the leader's lock, and has not yet recorded itself in the ledger."""
    if await session.value("lock_holder") is None:
        return False
    return version == 0 or not await session.value("owner_leased")


async def reject_unfinished_copy(session: Session, ledger: str) -> None:
    """Raise `LedgerUnavailable` if the ledger is an unfinished copy."""
    if await session.value("copying_there"):
        raise unfinished(ledger, await session.value("copying_source"))
