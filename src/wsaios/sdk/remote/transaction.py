"""Submitting inside a transaction of the user's own: the task exists when, and only when, that is committed."""

import sys
from collections.abc import Coroutine, Generator, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import cache
from typing import Any, Final, overload

import msgspec

from wsaios.kernel.errors import IdempotencyConflict, InvalidInput, LedgerTooNew, LedgerUnavailable, UnknownTask
from wsaios.kernel.ids import encode
from wsaios.ledger.postgres.driver.address import SCHEMA, channel_of, checked_schema
from wsaios.ledger.statements import migrations
from wsaios.planning.calls import TaskBuilder
from wsaios.planning.calls import name as text
from wsaios.planning.intake import leave
from wsaios.scheduler.service.submit import Limits
from wsaios.sdk.remote.encoding import plain

_TYPES: Final = ("text", "bytea", "bytea", "bytea", "text", "bigint", "bigint[]")
_NOT_THERE: Final = {"3F000", "42883", "42P01"}  # no such schema, function, table
_HALF: Final = "55000"  # what `refuse_half` of the schema raises
_LEDGER: Final = "the connection's database"
_WANTED: Final = (
    "must be a connection of asyncpg or psycopg that has your transaction (one out of a pool: what acquire() of "
    "asyncpg's, or connection() of psycopg's gives; of SQLAlchemy: the driver_connection of its raw connection)"
)
_NONE_OPEN: Final = (
    "no transaction is open on it, so no rollback would take the task back; begin one (SQLAlchemy on asyncpg does that "
    "with its first statement: flush or execute first), or submit with a wsaios.Client"
)


class Submitted(str):
    """The id of a task that was submitted; to await it gives the same id."""

    __slots__ = ()

    def __await__(self) -> Generator[None, None, str]:
        """Give the id at once."""
        yield from ()
        return str(self)


@overload
def submit_in(
    connection: AbstractContextManager[Any],  # as only a blocking one is
    handler: str,
    arguments: Mapping[str, object] | None = None,
    /,
    *,
    schema: str = SCHEMA,
    **options: Any,
) -> Submitted: ...


@overload
def submit_in(
    connection: Any,
    handler: str,
    arguments: Mapping[str, object] | None = None,
    /,
    *,
    schema: str = SCHEMA,
    **options: Any,
) -> Coroutine[Any, Any, str]: ...


def submit_in(
    connection: Any,
    handler: str,
    arguments: Mapping[str, object] | None = None,
    /,
    *,
    schema: str = SCHEMA,
    **options: Any,
) -> str | Coroutine[Any, Any, str]:
    """Submit one task inside the transaction that is open on a connection to PostgreSQL; returns the task's id.

    With a blocking connection the call itself submits, and needs no `await`; with an async one it must be awaited.

    The task exists from the moment that transaction commits, and never if it does not. `connection` is one of asyncpg
    (also out of its pool, but not the pool) or of psycopg, with or without async, whatever rows it makes; `schema` is
    that of the ledger, which must be in the same database. Options are those of `Scheduler.submit`; a handler's own
    defaults apply where none is given.

    Raises:
        InvalidInput, IdempotencyConflict, LedgerTooNew: nothing was submitted, and the transaction may go on. The first
            also where none is open, and the connection would commit at once.
        LedgerUnavailable: there is no ledger in that schema, or half a copy of one. The transaction has failed, as
            after any error of the driver, which is raised as it is. Or the schema is older or was renamed, and no
            scheduler of this version has started on it since; then the transaction may go on.
    """
    submitting = _submit(connection, handler, arguments, schema, options)
    if _is_async(connection):
        return submitting
    try:
        submitting.send(None)  # with no event loop to wait for, it ends here
    except StopIteration as done:
        return Submitted(done.value)
    raise AssertionError


async def _submit(
    connection: Any, handler: str, arguments: Mapping[str, object] | None, schema: str, options: dict[str, Any]
) -> str:
    calls = TaskBuilder(Limits().payload_bytes)
    left = leave(calls, handler, calls.encode(arguments, None, keyed="idempotency_key" in options), plain(options))
    task = left.task
    given = [
        channel_of(checked_schema(text("schema", schema)), "in"),
        msgspec.msgpack.encode([left]),
        task.tenant.encode(),
        task.idempotency_key.encode() or None,
        task.digest,
        task.idempotency_window_us,
        list(task.depends_on),
    ]
    try:
        version, number, known, missing = await _one_row(connection, schema, given)
    except Exception as error:
        state = getattr(error, "sqlstate", None)
        if state == _HALF:
            reason = f"schema {schema!r} is an unfinished copy; finish it first with wsaios ledger copy"
            raise LedgerUnavailable(_LEDGER, reason) from error
        if state in _NOT_THERE:
            reason = f"schema {schema!r} has no ledger that this version knows; start a scheduler of this version on it"
            raise LedgerUnavailable(_LEDGER, reason) from error
        raise
    if version > _version():
        raise LedgerTooNew(_LEDGER, version, _version())
    if version < _version():
        raise LedgerUnavailable.older(_LEDGER, version, _version())
    if number is None and missing is None:
        raise LedgerUnavailable.renamed(_LEDGER, schema)
    if missing is not None:
        hint = "under REPEATABLE READ or SERIALIZABLE it must have been submitted before this transaction began"
        raise InvalidInput("depends_on", f"{UnknownTask(encode(missing))}; {hint}")
    # Where psycopg does not know the encoding it gives bytes.
    if known is not None and (known.decode() if isinstance(known, bytes) else known) != task.digest:
        raise IdempotencyConflict(task.idempotency_key, encode(number))
    return encode(number)


@cache
def _version() -> int:
    """The schema that this version writes."""
    return len(migrations("postgres"))


def _is_async(connection: Any) -> bool:
    asyncpg, psycopg = sys.modules.get("asyncpg"), sys.modules.get("psycopg")
    return (asyncpg is not None and isinstance(connection, asyncpg.Connection)) or (
        psycopg is not None and isinstance(connection, psycopg.AsyncConnection)
    )


async def _one_row(connection: Any, schema: str, given: Sequence[object]) -> Any:
    """The row, whatever rows and cursors the connection makes for its owner; only a version where nothing was tried."""
    # A connection is of a driver that is loaded; one that is not may not even be installed.
    asyncpg, psycopg = sys.modules.get("asyncpg"), sys.modules.get("psycopg")
    if asyncpg is not None and isinstance(connection, asyncpg.Connection):
        if not connection.is_in_transaction():
            raise InvalidInput("connection", _NONE_OPEN)
        query = _query(schema, [f"${place}::{kind}" for place, kind in enumerate(_TYPES, 1)])
        return await connection.fetchrow(query, *given, record_class=asyncpg.Record)
    if psycopg is None or not isinstance(connection, psycopg.Connection | psycopg.AsyncConnection):
        kind = type(connection)
        raise InvalidInput("connection", f"{_WANTED}, not {kind.__module__}.{kind.__name__}")
    if connection.autocommit and connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE:
        raise InvalidInput("connection", _NONE_OPEN)
    query = _query(schema, [f"%s::{kind}" for kind in _TYPES])
    if isinstance(connection, psycopg.AsyncConnection):
        async with psycopg.AsyncCursor(connection, row_factory=psycopg.rows.tuple_row) as cursor:
            await cursor.execute(query, given)
            return await cursor.fetchone()
    with psycopg.Cursor(connection, row_factory=psycopg.rows.tuple_row) as cursor:
        return cursor.execute(query, given).fetchone()


def _query(schema: str, values: list[str]) -> str:
    channel, *leaving = values
    return (
        "SELECT found.version, tried.* "  # noqa: S608  # the schema is checked
        f'FROM (SELECT coalesce(max(version), 0) AS version FROM "{schema}".migration) AS found '
        "LEFT JOIN LATERAL (SELECT told.id, told.known, told.missing "
        # The id is NULL; it is made of the setting, so that this is there before the row (0008_bell.sql).
        f"FROM (SELECT set_config('wsaios.bell_{schema}', {channel}, true) AS bell FROM pg_catalog.pg_proc "
        # Without a row here nothing is left: not for another version, nor in the schema of the function's old name.
        f"""WHERE found.version = {_version()} AND oid = '"{schema}".intake_leave'::regproc """
        f"AND proconfig @> ARRAY['search_path=' || quote_ident('{schema}') || ', pg_temp']) AS here, "
        f'"{schema}".intake_leave(nullif(bell, bell)::bigint, {", ".join(leaving)}) AS told) AS tried ON true'
    )
