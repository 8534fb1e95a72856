"""Translate PostgreSQL and driver errors into ledger errors that name the cause and the remedy."""

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

import asyncpg
import msgspec
from asyncpg.exceptions import ClientConfigurationError, InterfaceError, InternalClientError, PostgresError

from wsaios.kernel.errors import LedgerBroken, LedgerUnavailable, OperatorError

Translation = tuple[type[BaseException] | tuple[type[BaseException], ...], type[LedgerBroken | LedgerUnavailable], str]
DRIVER_ERRORS: Final = (PostgresError, InterfaceError, InternalClientError, OSError)
"""Every exception type with which the driver reports a failure, including timeouts."""
_LOST: Final = (
    asyncpg.PostgresConnectionError,
    asyncpg.OperatorInterventionError,
    InterfaceError,
    InternalClientError,
    OSError,
)
READ_ONLY: Final = "the server is read-only; connect to the primary, not a standby"
_TRANSLATIONS: Final[tuple[Translation, ...]] = (
    (
        asyncpg.InvalidAuthorizationSpecificationError,
        LedgerUnavailable,
        "the server rejected the login; check user and password in the URL, PGPASSWORD and pg_hba.conf",
    ),
    (asyncpg.InvalidCatalogNameError, LedgerUnavailable, "there is no such database; create it with createdb"),
    (
        asyncpg.InsufficientPrivilegeError,
        LedgerUnavailable,
        (
            "permission denied; make the user the owner of the schema and its tables; to migrate a ledger, grant it "
            "CREATE on the schema, and to make one, CREATE on the database"
        ),
    ),
    (
        ClientConfigurationError,
        LedgerUnavailable,
        "the driver cannot connect with these options; check the URL and the PG* environment variables",
    ),
    (asyncpg.TooManyConnectionsError, LedgerUnavailable, "the server has no free connections; raise max_connections"),
    (asyncpg.DiskFullError, LedgerUnavailable, "the server's disk is full; free some space"),
    (
        (asyncpg.UndefinedTableError, asyncpg.UndefinedColumnError, asyncpg.UndefinedFunctionError),
        LedgerBroken,
        "part of its schema is missing; restore it from a backup",
    ),
    (
        (asyncpg.DataCorruptedError, asyncpg.IndexCorruptedError),
        LedgerBroken,
        "its files are damaged; restore it from a backup",
    ),
    (
        (asyncpg.IntegrityConstraintViolationError, asyncpg.CardinalityViolationError, asyncpg.DataError),
        LedgerBroken,
        "a database constraint was violated; nothing was written",
    ),
    (asyncpg.QueryCanceledError, LedgerUnavailable, "a statement was cancelled on the server; try again"),
    (
        (asyncpg.PostgresConnectionError, asyncpg.OperatorInterventionError, InterfaceError, InternalClientError),
        LedgerUnavailable,
        "the connection to the server was lost; check that it is running",
    ),
    (
        ssl.SSLCertVerificationError,
        LedgerUnavailable,
        (
            "the server's certificate cannot be verified, as sslmode=verify-… and channel_binding=require demand; give "
            "the certificate of its authority with sslrootcert=FILE, and use the host name that it was issued for"
        ),
    ),
    (TimeoutError, LedgerUnavailable, "the server did not respond in time; check that it is running and reachable"),
    (OSError, LedgerUnavailable, "the server cannot be reached; check host and port, and that it is running"),
)
_BY_PHRASE: Final = {
    "unsupported startup parameter": "the connection pooler rejects an option; remove options=… from the URL",
    "rejected SSL upgrade": (
        "the server has no TLS, which the URL demands; turn it on, or remove sslmode and channel_binding from the URL"
    ),
}
# The SQLSTATE classes of transient errors: connection, transaction state, authorization, transaction conflict,
# resources, locks, operator intervention and system errors. Any other error is caused by the statement or its data, and
# would recur on a retry.
_TRANSIENT: Final = frozenset({"08", "25", "28", "40", "53", "55", "57", "58"})


@contextmanager
def translated(ledger: str) -> Iterator[None]:
    """Translate driver errors and row decoding errors into ledger errors."""
    try:
        yield
    except DRIVER_ERRORS as error:
        raise to_ledger_error(ledger, error) from error
    except msgspec.DecodeError as error:
        raise LedgerBroken(ledger, f"a row cannot be read ({error}); restore the ledger from a backup") from error


def is_from_proxy(error: BaseException) -> bool:
    """Return whether a proxy has reported a failure of its own, such as a full pool or a database that is starting.

    The proxies of Supabase and Neon use the SQLSTATE of an internal error. Unlike PostgreSQL, they name no source file.
    """
    if not isinstance(error, PostgresError):
        return False
    fields = error.as_dict()
    return fields.get("sqlstate") == "XX000" and not fields.get("server_source_filename")


def is_lost(error: BaseException) -> bool:
    """Return whether the session is lost or the server is shutting down. The statement may still have taken effect."""
    return isinstance(error, _LOST) or is_from_proxy(error)


def is_read_only(error: BaseException) -> bool:
    """Return whether the server has refused a statement because it accepts no writes."""
    if isinstance(error, asyncpg.FeatureNotSupportedError):
        # A replica gives this code for BEGIN READ WRITE and for unlogged tables.
        return "during recovery" in str(error)
    return isinstance(error, asyncpg.ReadOnlySQLTransactionError)


def is_notify_queue_full(error: BaseException | None) -> bool:
    """Return whether a statement that notifies may have been rolled back for lack of room in the server's queue."""
    return isinstance(error, asyncpg.ProgramLimitExceededError)


def to_ledger_error(ledger: str, error: BaseException) -> OperatorError:
    """Convert a driver error into a ledger error. It quotes the driver's message, which contains no password."""
    detail = str(error) or type(error).__name__
    if is_read_only(error):
        return LedgerUnavailable(ledger, f"{READ_ONLY} ({detail})")
    if "autovacuum_vacuum_insert_scale_factor" in detail:
        return LedgerBroken(ledger, f"the server is too old; a ledger needs PostgreSQL 13 or later ({detail})")
    for phrase, reason in _BY_PHRASE.items():
        if phrase in detail:
            return LedgerUnavailable(ledger, f"{reason} ({detail})")
    if is_from_proxy(error):
        reason = "the server's proxy reports an error; check the database's status, its pool size and the URL"
        return LedgerUnavailable(ledger, f"{reason} ({detail})")
    for kind, wrap, reason in _TRANSLATIONS:
        if isinstance(error, kind):
            return wrap(ledger, f"{reason} ({detail})")
    transient = str(getattr(error, "sqlstate", ""))[:2] in _TRANSIENT
    return (LedgerUnavailable if transient else LedgerBroken)(ledger, f"PostgreSQL error: {detail}")
