"""The schema of a ledger: made, brought up to date, or refused."""

from typing import Final

import apsw

from wsaios.kernel.errors import LedgerBroken, LedgerTooNew, LedgerUnavailable
from wsaios.ledger.statements import migrations, statements
from wsaios.ledger.transfer import unfinished
from wsaios.ports.failpoints import Failpoint, nothing

APPLICATION_ID: Final = 0x57534149
"""What marks a SQLite file as a ledger: "WSAI" in its header."""


def version_of(connection: apsw.Connection, ledger: str) -> int:
    """Which migrations the schema has: the number of the last one, 0 for none.

    Raises:
        LedgerBroken: it belongs to another program.
        LedgerTooNew: a newer version wrote it.
    """
    empty, known = connection.pragma("schema_version") == 0, len(migrations("sqlite"))
    marked = connection.pragma("application_id")
    if marked != APPLICATION_ID and not (empty and marked == 0):
        raise LedgerBroken(ledger, "it is a SQLite database of another program; name another file")
    found = int(connection.pragma("user_version") or 0)
    if found > known:
        raise LedgerTooNew(ledger, found, known)
    return found


def upgrade(connection: apsw.Connection, ledger: str, failpoint: Failpoint = nothing) -> None:
    """Apply the migrations that are missing, each in one transaction. The caller holds the lock of the ledger.

    Raises:
        LedgerBroken, LedgerTooNew: as `version_of`.
    """
    steps = migrations("sqlite")
    found = version_of(connection, ledger)
    for version in range(found + 1, len(steps) + 1):
        with connection:
            connection.execute(steps[version - 1])
            connection.pragma("application_id", APPLICATION_ID)
            connection.pragma("user_version", version)
            failpoint("open.migrating")


def require(connection: apsw.Connection, ledger: str) -> None:
    """Make sure that the schema is the one this version reads.

    Raises:
        LedgerBroken, LedgerTooNew: as `version_of`.
        LedgerUnavailable: it is older, and only an owner may change it.
    """
    known = len(migrations("sqlite"))
    found = version_of(connection, ledger)
    if found < known:
        raise LedgerUnavailable.older(ledger, found, known)


def refuse_half(connection: apsw.Connection, ledger: str) -> None:
    """Make sure that this is no copy that was begun and not finished.

    Raises:
        LedgerUnavailable: it is.
    """
    sql = statements("sqlite", "recovery")
    if connection.execute(sql["copying_there"]).get:
        raise unfinished(ledger, connection.execute(sql["copying_source"]).get)
