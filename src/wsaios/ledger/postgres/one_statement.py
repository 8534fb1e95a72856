"""Send the writes of a commit as one statement, which takes one round trip and commits by itself.

Each write statement of commit.sql becomes a temporary function, and a SELECT calls them in order. See docs/adr/0024.

A commit takes a round trip for each statement instead if it holds more than about 8 MiB or deletes the rows of an
aborted batch, if the user may not create temporary functions, or if the URL sets ``default_transaction_read_only`` or a
``statement_timeout`` under 1 s. A commit that exceeds a longer timeout is sent again in that way.
"""

import re
from collections.abc import Sequence
from functools import cache, lru_cache
from operator import length_hint
from typing import Any, Final, NamedTuple

import msgspec
from asyncpg.exceptions import PostgresError

from wsaios.ledger.postgres.driver.errors import is_lost
from wsaios.ledger.postgres.driver.session import Session, Statement, named
from wsaios.ledger.prepared import PreparedCommit, Write

MAX_BYTES: Final = 8 << 20
"""The approximate size of the largest commit that is sent as one statement."""
_ELEMENT_BYTES: Final = 12
"""The size of a bigint in an array, with its length."""
_MISMATCH_SQLSTATE: Final = "WS001"
_CHANGES_ROWS: Final = re.compile(r"^(INSERT|UPDATE|DELETE) ", re.MULTILINE)
_TYPED_PARAMETER: Final = re.compile(r"(\$\d+)::([\w\[\]]+)")


class Mismatch(NamedTuple):
    """A write that changed another number of rows than it had to."""

    write: Write
    changed_rows: int


async def create_functions(session: Session) -> bool:
    """Create the functions that `send` needs, and return whether this session can use it."""
    try:
        await session.script(_function_definitions())
    except PostgresError as error:
        if is_lost(error):
            raise
        # For example, the role lacks TEMPORARY, transactions are read-only by default, or an event trigger forbids DDL.
        return False
    return True


def fits(batch: PreparedCommit, max_bytes: int) -> bool:
    """Return whether a commit can be one statement whose parameters take about `max_bytes` at most."""
    size_bytes = 0
    for _, writes in batch.families:
        for write in writes:
            size_bytes += sum(map(_size_bytes, write.parameters.values()))
            if size_bytes > max_bytes:
                return False
    return not batch.purged


async def send(session: Session, writes: Sequence[Write]) -> Mismatch | None:
    """Commit all the writes, or commit none and return the first that changed a wrong number of rows."""
    values = []
    for write in writes:
        values.extend(_arguments(write))
        values.append(write.rows if write.matched else None)
    try:
        await session.script(_nested_calls(tuple(write.name for write in writes)), *values)
    except PostgresError as error:
        fields = error.as_dict()
        if fields.get("sqlstate") != _MISMATCH_SQLSTATE:
            raise
        index, changed_rows = msgspec.json.decode(fields["detail"])
        return Mismatch(writes[index], changed_rows)
    return None


def _arguments(write: Write) -> list[Any]:
    return [write.parameters[name] for name in _write_statements()[write.name].parameters]


def _size_bytes(value: object) -> int:
    """Estimate the size of a parameter. `length_hint` is the length of text or bytes, and 0 for a number or None."""
    if isinstance(value, (list, tuple)):
        return len(value) * _ELEMENT_BYTES + sum(map(length_hint, value))
    return length_hint(value)


@cache
def _write_statements() -> dict[str, Statement]:
    return {name: statement for name, statement in named("commit").items() if _CHANGES_ROWS.search(statement.text)}


@cache
def _function_definitions() -> str:
    template = named("one_statement")["function_template"].text
    definitions = []
    for name, statement in _write_statements().items():
        # Parameters are numbered in the order of their first use, and each use has a cast.
        type_by_parameter = dict(_TYPED_PARAMETER.findall(statement.text))
        types = ", ".join(type_by_parameter.values())
        definitions.append(
            template.format(name=name, types=types, statement=statement.text, mismatch=_MISMATCH_SQLSTATE)
        )
    return "\n".join(definitions)


@lru_cache(maxsize=256)
def _nested_calls(names: tuple[str, ...]) -> str:
    """Build a SELECT in which each call is the last argument of the next, so that the server cannot reorder them."""
    expression = "0"
    first = 1
    for name in names:
        count = len(_write_statements()[name].parameters) + 1  # the last one is the expected number of rows
        placeholders = ", ".join(f"${number}" for number in range(first, first + count))
        expression = f"pg_temp.{name}({placeholders}, {expression})"
        first += count
    return f"SELECT {expression}"
