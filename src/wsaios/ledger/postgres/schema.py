"""The schema of a ledger: made, brought up to date, or refused."""

import asyncio
import time
from typing import Final

import asyncpg

from wsaios.kernel.errors import LedgerBroken, LedgerTooNew, LedgerUnavailable
from wsaios.ledger.postgres.commit import undo
from wsaios.ledger.postgres.driver.session import Session
from wsaios.ledger.statements import migrations
from wsaios.ledger.transfer import unfinished
from wsaios.ports.failpoints import Failpoint, nothing

_PATIENCE_S: Final = 20.0
_PAUSE_S: Final = 0.5


async def tables_in(session: Session, ledger: str, schema: str) -> tuple[bool, bool]:
    """Whether a table of ours is in the schema, and whether any table is.

    Raises:
        LedgerUnavailable: this user may not look at them.
    """
    ((ours, any_table, barred),) = await session.rows("tables_there", schema=schema)
    if barred is not None:
        grant = f"GRANT USAGE ON SCHEMA {schema} TO {barred}"
        raise LedgerUnavailable(ledger, f"user {barred} may not look into its schema; have its owner run: {grant}")
    return ours, any_table


async def found(session: Session, ledger: str, schema: str) -> int:
    """Which migrations the schema has: the number of the last one, 0 for none.

    Raises:
        LedgerBroken: it belongs to another program.
        LedgerTooNew: a newer version wrote it.
        LedgerUnavailable: as `tables_in`.
    """
    ours, any_table = await tables_in(session, ledger, schema)
    if not ours:
        if any_table:
            raise LedgerBroken(ledger, f"schema {schema!r} has tables of another program; name another with ?schema=")
        return 0
    known, version = len(migrations("postgres")), int(await session.value("schema_version"))
    if version > known:
        raise LedgerTooNew(ledger, version, known)
    return version


async def upgrade(session: Session, ledger: str, schema: str, failpoint: Failpoint = nothing) -> None:
    """Apply the migrations that are missing, all or none. The caller holds the lock of the ledger.

    A schema that was renamed is put right.

    Raises:
        LedgerBroken, LedgerTooNew: as `found`.
        LedgerUnavailable: somebody uses the tables for long.
    """
    until_s = time.monotonic() + _PATIENCE_S
    missing = range(await found(session, ledger, schema) + 1, len(migrations("postgres")) + 1)
    while missing:
        try:
            await _advance(session, schema, missing, failpoint)
            break
        except asyncpg.LockNotAvailableError as error:
            if time.monotonic() > until_s:
                reason = "its tables must be changed for this version, and a long transaction uses them; end that one"
                raise LedgerUnavailable(ledger, reason) from error
        await asyncio.sleep(_PAUSE_S)
    if mend := await session.value("schema_renamed", schema=schema):
        await session.script(mend)


async def _advance(session: Session, schema: str, versions: range, failpoint: Failpoint) -> None:
    """Apply these migrations in one transaction: with a part of them neither version could use the ledger."""
    await session.change("commit_begin", {})
    try:
        await session.change("schema_patience", {})
        if 1 in versions and not await session.value("schema_there", schema=schema):
            await session.change("schema_make", {})
        for version in versions:
            await session.script(migrations("postgres")[version - 1])
            await session.change("schema_advanced", {"version": version})
        failpoint("open.migrating")
        await session.change("commit_end", {})
    except BaseException:
        await undo(session)
        raise


async def require(session: Session, ledger: str, schema: str) -> None:
    """Make sure that the schema is the one this version reads.

    Raises:
        LedgerBroken, LedgerTooNew: as `found`.
        LedgerUnavailable: it is not there, older or renamed, and only an owner may change it.
    """
    known, version = len(migrations("postgres")), await found(session, ledger, schema)
    if version == 0:
        raise LedgerUnavailable.missing(ledger)
    if version < known:
        raise LedgerUnavailable.older(ledger, version, known)
    if await session.value("schema_renamed", schema=schema):
        raise LedgerUnavailable.renamed(ledger, schema)


async def refuse_half(session: Session, ledger: str) -> None:
    """Make sure that this is no copy that was begun and not finished.

    Raises:
        LedgerUnavailable: it is.
    """
    if await session.value("copying_there"):
        raise unfinished(ledger, await session.value("copying_source"))
