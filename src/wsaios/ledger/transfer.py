"""The database-independent parts of a ledger copy: table order, row format, progress marker and endpoint interface.

Details of the design in docs/adr/0028:

- Progress is committed with each page, in a `copying` table that marks the target as incomplete.
- A random token in the source's owner row reveals whether another process has owned it since.
- Row counts and digests of all tables are compared before the mark is removed.
- The intake is not copied, because SQLite has none. It must be empty at the start and the end.
"""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple, Protocol

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.system import shell

Row = tuple[Any, ...]
PAGE_ROWS: Final = 2000
PAGE_BYTES: Final = 4 << 20
_LOWEST: Final = {"integer": -(1 << 63), "name": b"", "text": ""}


class Table(NamedTuple):
    """A table to copy.

    In a row, integers are int, names that may contain any character are bytes, and JSON and other strings are str.

    Attributes:
        name: the table's name.
        columns: the column names, primary key first.
        key: the type of each primary key column: "integer", "name" or "text".
        booleans: the indexes of the boolean columns.
    """

    name: str
    columns: tuple[str, ...]
    key: tuple[str, ...] = ("integer",)
    booleans: tuple[int, ...] = ()

    @property
    def start(self) -> Row:
        """A key that sorts before every real key."""
        return tuple(_LOWEST[kind] for kind in self.key)

    def key_of(self, row: Row) -> Row:
        """Return the primary key of a row."""
        return row[: len(self.key)]


def _table(name: str, columns: str, key: str = "integer", booleans: tuple[int, ...] = ()) -> Table:
    return Table(name, tuple(columns.split()), tuple(key.split()), booleans)


TABLES: Final = (
    _table(
        "batch",
        "id state handler tenant created_us sealed_us rows keep key ranges ended meta unfinished ended_us",
        booleans=(7, 12),
    ),
    _table("shard", "id lane tenant handler batch concurrency_key grade accounts tasks"),
    _table("live", "id shard state fence key due_us expires_us body"),
    _table("payload", "id codec data"),
    _table("checkpoint", "id codec data"),
    _table("outcome", "id fence state shard ended_us key expires_us codec failure body result"),
    _table("history_part", "task part entries", "integer integer"),
    _table("link", "parent child", "integer integer"),
    _table("release", "parent"),
    _table("idempotency", "tenant key task digest until_us", "name name"),
    _table("definition", "version name created_us content", "text"),
    _table(
        "run",
        "id state version name tenant priority created_us ended_us tries input output failure going callback",
        booleans=(12,),
    ),
    _table("step", "run number item task state at_us data failure", "integer integer integer"),
    _table("fact", "component key value version changed_us", "name name"),
    # Must follow `fact`: on SQLite, a trigger on that table writes to this one.
    _table("fact_log", "component key version value at_us", "name name integer"),
    _table("record", "collection key expires_us value", "name name"),
    _table(
        "answer_entry", "batch task handler digest occurrence token_limit job completion data", "integer integer text"
    ),
)
"""Every table of a ledger except the owner row, in the order in which they are copied."""


class CopyProgress(NamedTuple):
    """The progress marker of an unfinished copy, stored in the target ledger.

    Attributes:
        source: the source ledger's name in messages.
        word: the session token with which the copy owned the source. Any later leader replaces it, which reveals that
        the source may have changed.
        table: the table being copied.
        last: the key of the last row copied from that table.
        rows: the number of rows copied so far, over all tables.
    """

    source: str
    word: str
    table: str
    last: Row
    rows: int


class HighWaterMarks(NamedTuple):
    """The values of the owner row that must never decrease, and related state.

    Attributes:
        epoch: the number of leaders so far.
        id_high: the highest id issued.
        clock_us: the latest time recorded.
        clean: whether the last scheduler shut down cleanly.
        waiting: the number of submissions in the intake, which is not copied.
    """

    epoch: int
    id_high: int
    clock_us: int
    clean: bool
    waiting: int


LOWEST: Final = HighWaterMarks(0, 0, 0, clean=True, waiting=0)


class CopyEndpoint(Protocol):
    """A ledger that serves as the source or the target of a copy.

    Attributes:
        name: the ledger's name in messages.
        remedy: instructions for deleting the ledger, used in errors about an unfinished copy.
    """

    name: str
    remedy: str

    def enter(self, *, make: bool) -> str:
        """Take the lock and return the last leader's session token. With `make`, create the ledger if it is missing.

        Raises:
            LedgerOwned: a scheduler is running on it; the error names it.
            LedgerBroken, LedgerTooNew, LedgerUnavailable: it is not a ledger, or cannot be used.
        """

    def own(self, token: str, high_water: HighWaterMarks = LOWEST) -> None:
        """Become the leader under the given session token, and raise the id and clock high-water marks."""

    def renew(self) -> None:
        """Check that this process still owns the ledger, and extend its lease. Safe to call from any thread.

        Raises:
            Fenced: another leader has taken over.
        """

    def high_water(self) -> HighWaterMarks:
        """Return the high-water marks and the number of submissions in the intake."""

    def counts(self) -> dict[str, int]:
        """Return the number of rows in each table."""

    def page(self, table: Table, after: Row) -> list[Row]:
        """Return the next page of rows after the key `after`, or an empty list at the end of the table.

        The order is stable, but may differ between the two databases.
        """

    def mark(self) -> CopyProgress | None:
        """Return the progress marker if this ledger is an unfinished copy, else None."""

    def begin(self, mark: CopyProgress) -> None:
        """Mark the ledger as an unfinished copy, which prevents schedulers from starting on it."""

    def add(self, table: Table, rows: Sequence[Row], mark: CopyProgress) -> None:
        """Write rows and the updated progress marker in one durable transaction."""

    def check(self) -> list[str]:
        """Run the ledger's consistency checks and return the problems found."""

    def finish(self, high_water: HighWaterMarks) -> None:
        """Remove the progress marker, and continue from the source's epoch."""

    def close(self) -> None:
        """Release the ledger. Safe to call twice."""


def size_of(row: Row) -> int:
    """Estimate a row's size in memory from its strings and bytes, ignoring numbers."""
    return sum(len(value) for value in row if isinstance(value, str | bytes))


def unfinished(ledger: str, source: str) -> LedgerUnavailable:
    """Return the error that refuses to open an unfinished copy."""
    command = f"wsaios ledger copy {shell.quote(source)} {shell.quote(ledger)}"
    return LedgerUnavailable(ledger, f"it is an unfinished copy of {source}; finish it first: {command}")
