"""Create, migrate and validate the schema of a SQLite ledger."""

from typing import Final

import apsw

from wsaios.kernel.errors import LedgerBroken, LedgerTooNew, LedgerUnavailable
from wsaios.kernel.ports.failpoints import Failpoint, nothing
from wsaios.ledger.statements import migrations, oldest_usable, statements
from wsaios.ledger.transfer import unfinished

APPLICATION_ID: Final = 0x57534149
"""The value in the SQLite header that marks the file as a ledger: "WSAI" in ASCII."""


def version_of(connection: apsw.Connection, ledger: str) -> int:
    """Return the number of the last applied migration, or 0 for an empty database.

    Raises:
        LedgerBroken: the database belongs to another program.
        LedgerTooNew: a newer version wrote it.
    """
    empty, known = connection.pragma("schema_version") == 0, len(migrations("sqlite"))
    marked = connection.pragma("application_id")
    if marked != APPLICATION_ID and not (empty and marked == 0):
        raise LedgerBroken(ledger, "it is a SQLite database of another program; choose another file")
    found = int(connection.pragma("user_version") or 0)
    if found > known:
        raise LedgerTooNew(ledger, found, known)
    return found


def upgrade(connection: apsw.Connection, ledger: str, failpoint: Failpoint = nothing) -> None:
    """Apply the missing migrations, each in its own transaction. The caller holds the ledger's lock.

    Raises:
        LedgerBroken, LedgerTooNew: see `version_of`.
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
    """Check that a process that does not own the ledger can use its schema.

    Raises:
        LedgerBroken, LedgerTooNew: see `version_of`.
        LedgerUnavailable: the schema is older; only an owner may migrate it.
    """
    known = len(migrations("sqlite"))
    found = version_of(connection, ledger)
    if found < oldest_usable("sqlite", known):
        raise LedgerUnavailable.older(ledger, found, known)


def reject_unfinished_copy(connection: apsw.Connection, ledger: str) -> None:
    """Raise `LedgerUnavailable` if the ledger is an unfinished copy."""
    sql = statements("sqlite", "recovery")
    if connection.execute(sql["copying_there"]).get:
        raise unfinished(ledger, connection.execute(sql["copying_source"]).get)
