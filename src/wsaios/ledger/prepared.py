"""Turn a `Commit` into SQL statements and parameters, and list the statement names that both databases share.

A family is one list field of `Commit`, such as `accepted` or `ended`.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.kernel.batches.answer_index import EMPTY_COMPLETION, Completion, IndexEntry
from wsaios.kernel.codec.vectors import MIN_BYTES, packed, unpacked
from wsaios.kernel.errors import LedgerBroken
from wsaios.kernel.ports.failpoints import FAMILIES
from wsaios.kernel.ports.ledger import Commit, Payload, Query, QueryResult, ReadyAfter
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import Codec

STATEMENT_BYTES: Final = 64 << 20
"""The most bytes of arguments, results or checkpoints in one statement. Neither database accepts more than 1 GB."""
_BINARY_FIELDS: Final = {
    "payloads": "payloads",
    "passed": "passed",
    "saved": "saved",
    "ended": "results",
    "entries": "entries",
}
"""Maps each family with binary data of unbounded size to the `Commit` field that holds the data."""
_MAY_HOLD_VECTORS: Final = ("results", "passed", "entries")
_COMPLETION: Final = msgspec.json.Decoder(Completion)
CHECKPOINTS_REMOVE: Final = "checkpoints_remove"
PASSED: Final = "the stored fence of a task that moves to its next handler"
OF_LIVE_TASKS: Final = (
    "tasks_remove",
    "payloads_remove",
    CHECKPOINTS_REMOVE,
    "history_remove",
    "links_remove_child",
    "links_remove_parent",
)
"""The statements that delete a live task and all its data, used to purge an aborted batch."""
OF_ENDED_TASKS: Final = (
    "outcomes_remove",
    "payloads_remove",
    "history_remove",
    "links_remove_parent",
    "links_remove_child",
)
"""The statements that delete a finished task and all its data, used for pruning."""
ANY_AGE_US: Final = (1 << 63) - 1
"""A time before which every task has finished."""
CHECKS: Final = {
    "check_owner": "owner rows are missing",
    "check_both": "tasks are both live and finished",
    "check_shards": "tasks belong to a shard that does not exist",
    "check_counts": "shards have a wrong task count",
    "check_arguments": "live tasks have no arguments",
    "check_orphans": "arguments, checkpoints or histories belong to no task",
    "check_releases": "parents are recorded for release but have not finished",
    "check_links": "dependencies point to tasks that do not exist",
    "check_steps": "steps belong to a run or a task that does not exist",
    "check_runs": "runs have no definition, or are finished but have live tasks",
    "check_ids": "tables hold an id above the highest one recorded",
    "check_batches": "batches have a wrong count of finished rows",
}
"""Maps each statement that counts inconsistencies to the message that follows its count."""
ORDER_CHECKS: Final = {
    "check_order_entries": "tasks are missing from the queue of their order key, or are wrongly in it",
    "check_order_turns": "tasks have the turn under their order key too early, or will never get it",
}
"""More `CHECKS`, which read the table of records."""


class Write(NamedTuple):
    """A named statement with its parameters.

    If `matched` is set, the statement must change exactly `rows` rows, and `matched` describes them in the error.
    """

    name: str
    parameters: Mapping[str, Any]
    rows: int = 0
    matched: str = ""


Makers = Mapping[str, Callable[[Commit], list[Write]]]
"""Maps each family to the function that builds its statements. Purging is separate: it must select its rows first."""


class PreparedCommit(NamedTuple):
    """A snapshot of a commit's writes and queries, unaffected by later changes to the `Commit`."""

    leader: dict[str, int]
    families: list[tuple[str, list[Write]]]
    purged: list[tuple[int, int]]
    purge_rows: int
    questions: list[Query]
    fetch: list[int]


def prepare(ledger: str, commit: Commit, makers: Makers) -> PreparedCommit:
    """Build the statements of a commit, family by family, in the order in which they must run.

    Raises:
        LedgerBroken: a result has no matching outcome in the commit.
    """
    strays = {item.id for item in commit.results}.difference([outcome.id for outcome in commit.ended])
    if strays:
        raise LedgerBroken(ledger, f"{len(strays)} results belong to no finished task; nothing was written")
    commit = _with_packed_vectors(commit)
    leader = {"epoch": commit.epoch, "id_high": commit.id_high, "now_us": commit.now_us}
    families = [(family, list(_writes(commit, family, makers))) for family in FAMILIES if getattr(commit, family)]
    return PreparedCommit(
        leader, families, list(commit.purged), commit.purge_rows, list(commit.questions), list(commit.fetch)
    )


def _with_packed_vectors(commit: Commit) -> Commit:
    """Return a commit whose vectors take less space. Only `Reads.outcomes` and `Reads.ends` return them so."""
    changes = {}
    for field in _MAY_HOLD_VECTORS:
        items = getattr(commit, field)
        if max([len(item.data) for item in items], default=0) >= MIN_BYTES:
            changes[field] = [msgspec.structs.replace(item, data=packed(item.data)) for item in items]
    return msgspec.structs.replace(commit, **changes) if changes else commit


def payload_of(task: int, codec: int, data: bytes) -> Payload:
    """Return stored arguments, a result or a checkpoint as they were given to the ledger."""
    return Payload(task, codec, data if codec == Codec.MSGPACK else unpacked(data))


def _writes(commit: Commit, family: str, makers: Makers) -> Iterator[Write]:
    """Yield the statements of one family, split into chunks if its data exceeds `STATEMENT_BYTES`."""
    binary_items = getattr(commit, _BINARY_FIELDS[family]) if family in _BINARY_FIELDS else ()
    sizes = [len(item.data) for item in binary_items]
    if sum(sizes) <= STATEMENT_BYTES:
        yield from makers[family](commit)
        return
    rows = getattr(commit, family)
    rows_per_statement = max(1, STATEMENT_BYTES // max(sizes))
    for first in range(0, len(rows), rows_per_statement):
        yield from makers[family](msgspec.structs.replace(commit, **{family: rows[first : first + rows_per_statement]}))


def record_changes(commit: Commit) -> tuple[list[RecordChange], list[RecordChange]]:
    """Return the records that a commit stores and those that it deletes, going by the last change of each key."""
    latest = {(change.collection, change.key): change for change in commit.records}.values()
    stored = [change for change in latest if change.value is not None]
    deleted = [change for change in latest if change.value is None]
    return stored, deleted


def shard_ids_in(queries: Sequence[Query], answers: Sequence[QueryResult]) -> list[int]:
    """Return the shards of the tasks and outcomes in `answers`, skipping answers to `ReadyAfter`."""
    shard_ids: set[int] = set()
    for query, answer in zip(queries, answers, strict=True):
        if type(query) is not ReadyAfter:
            shard_ids.update([task.shard for task in answer.tasks])
            shard_ids.update([outcome.shard for outcome in answer.outcomes])
    return sorted(shard_ids)


def entries_of(rows: Iterable[Sequence[Any]]) -> list[IndexEntry]:
    """Return the entries that rows of the table `answer_entry` hold."""
    return [
        IndexEntry(
            batch, task, handler, digest, occurrence, limit, job, ended and _COMPLETION.decode(ended), unpacked(data)
        )
        for batch, task, handler, digest, occurrence, limit, job, ended, data in rows
    ]


def completion_text(completion: Completion | None) -> str | None:
    """Return the column `completion` of an entry. A function's result mostly has only defaults, which are left out."""
    if completion is None:
        return None
    return "[]" if completion == EMPTY_COMPLETION else as_json(completion)


def entry_changes(commit: Commit) -> list[tuple[str, list[IndexEntry]]]:
    """Return the statements that write a commit's entries of the index of answers, each with its distinct entries."""
    put = {(entry.task, entry.handler): entry for entry in commit.entries if entry.digest}
    changed = {(entry.task, entry.handler): entry for entry in commit.entries if not entry.digest}
    return [
        (name, [*entries.values()]) for name, entries in (("answers_put", put), ("answers_change", changed)) if entries
    ]


def check_row_count(ledger: str, write: Write, changed: int) -> None:
    """Check that a statement changed the expected number of rows.

    Raises:
        LedgerBroken: the number differs.
    """
    if write.matched and changed != write.rows:
        what = f"{write.matched} did not match: {changed} of {write.rows} rows; nothing was written"
        raise LedgerBroken(ledger, what)


def as_json(value: object) -> str:
    """Encode a value as a JSON string."""
    return msgspec.json.encode(value).decode()
