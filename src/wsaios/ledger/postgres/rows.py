"""Build the PostgreSQL statements and parameters that write a commit, with one array per column.

`MAKERS` has a function for each list in `Commit`. The statements are named queries in the folder `queries`.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from wsaios.kernel.ports.ledger import Commit, Payload, StageAdvance
from wsaios.kernel.tasks.task import Batch, BatchState, Failure, Task
from wsaios.ledger.prepared import (
    CHECKPOINTS_REMOVE,
    PASSED,
    Makers,
    Write,
    as_json,
    completion_text,
    entry_changes,
    record_changes,
)

PURGE_CHOOSE: Final = "purge_choose"
"""The statement that selects the tasks to purge. `CommitWriter` then deletes them."""


def growth(shards: Iterable[int], step: int) -> dict[str, list[int]]:
    """Build the parameters of `shards_grow`: each entry in `shards` adds `step` (1 or −1) to that shard's count."""
    counted = Counter(shards)
    return {"ids": list(counted), "tasks": [step * count for count in counted.values()]}


def _columns(names: Sequence[str], rows: Sequence[Sequence[object]]) -> dict[str, Sequence[object]]:
    return dict(zip(names, zip(*rows, strict=True), strict=True))


def _array(values: Sequence[int | str | None]) -> str:
    """Format integers or JSON strings as a PostgreSQL array literal: their JSON array, with braces for brackets.

    A JSON string has no control characters, so only quotes and backslashes are escaped, and both formats escape them
    the same way. The driver's own encoding is much slower, because it checks whether each element is itself an array.
    """
    return f"{{{as_json(values)[1:-1]}}}"


def _payload_writes(name: str, payloads: Sequence[Payload | StageAdvance]) -> list[Write]:
    columns = {
        "ids": _array([item.id for item in payloads]),
        "codecs": _array([item.codec for item in payloads]),
        "data": [item.data for item in payloads],
    }
    return [Write(name, columns)]


def _task_columns(tasks: Sequence[Task]) -> dict[str, str]:
    return {
        "ids": _array([task.id for task in tasks]),
        "shards": _array([task.shard for task in tasks]),
        "states": _array([task.state for task in tasks]),
        "fences": _array([task.fence for task in tasks]),
        "keys": _array([task.key for task in tasks]),
        "due_us": _array([task.due_us for task in tasks]),
        "expires_us": _array([task.expires_us for task in tasks]),
        "bodies": _array([as_json(task.body) for task in tasks]),
    }


def _shard_writes(commit: Commit) -> list[Write]:
    names = ("ids", "lanes", "tenants", "handlers", "batches", "concurrency_keys", "grades", "accounts")
    return [Write("shards_add", _columns(names, [msgspec.structs.astuple(shard) for shard in commit.shards]))]


_BATCH_COLUMNS: Final = (
    "ids",
    "states",
    "handlers",
    "tenants",
    "created_us",
    "sealed_us",
    "rows",
    "keeps",
    "keys",
    "ranges",
    "ended",
    "metas",
    "unfinished",
)


def _batch_writes(commit: Commit) -> list[Write]:
    # A statement may change a row only once, so keep only the last version of each batch.
    latest = {batch.id: batch for batch in commit.batches}
    return [Write("batches_put", _columns(_BATCH_COLUMNS, [_batch_row(batch) for batch in latest.values()]))]


def _batch_row(batch: Batch) -> tuple[object, ...]:
    return (
        batch.id,
        batch.state,
        batch.handler,
        batch.tenant,
        batch.created_us,
        batch.sealed_us,
        batch.rows,
        batch.keep,
        None if batch.key is None else batch.key.encode(),
        as_json(batch.ranges),
        as_json(batch.ended),
        as_json(batch.meta),
        batch.state == BatchState.STAGING or sum(batch.ended.values()) < batch.rows,
    )


def _new_task_writes(commit: Commit) -> list[Write]:
    grown = growth((task.shard for task in commit.accepted), 1)
    return [
        Write("tasks_add", _task_columns(commit.accepted)),
        Write("shards_grow", grown, len(grown["ids"]), "the shard of a new task"),
    ]


def _next_stage_writes(commit: Commit) -> list[Write]:
    """Move rows to the queue of their next handler, with new arguments and without their checkpoints."""
    moves = [(move.id, move.stored_fence, move.was, move.shard) for move in commit.passed]
    grown = Counter([move.shard for move in commit.passed])
    grown.subtract([move.was for move in commit.passed])
    columns = _columns(("ids", "stored_fences", "old_shards", "shards"), moves)
    counts = {"ids": list(grown), "tasks": list(grown.values())}
    return [
        Write("tasks_pass", columns, len(moves), PASSED),
        Write("shards_grow", counts, len(grown), "the shard of a task that moves to its next handler"),
        *_payload_writes("payloads_change", commit.passed),
        Write(CHECKPOINTS_REMOVE, columns),
    ]


def _replay_writes(commit: Commit) -> list[Write]:
    columns = _task_columns(commit.replayed)
    return [
        Write("outcomes_recall", columns, len(commit.replayed), "the outcome of a replayed task"),
        Write("tasks_add", columns),
    ]


def _changed_task_writes(commit: Commit) -> list[Write]:
    columns = _task_columns(commit.updated)
    columns["stored_fences"] = _array([task.stored_fence for task in commit.updated])
    return [Write("tasks_change", columns, len(commit.updated), "the stored fence of a changed task")]


def _outcome_writes(commit: Commit) -> list[Write]:
    outcomes = commit.ended
    results = {item.id: item.data for item in commit.results}
    ids = [outcome.id for outcome in outcomes]
    columns = {
        "ids": _array(ids),
        "stored_fences": _array([outcome.stored_fence for outcome in outcomes]),
        "fences": _array([outcome.fence for outcome in outcomes]),
        "states": _array([outcome.state for outcome in outcomes]),
        "shards": _array([outcome.shard for outcome in outcomes]),
        "ended_us": _array([outcome.ended_us for outcome in outcomes]),
        "keys": _array([outcome.key for outcome in outcomes]),
        "expires_us": _array([outcome.expires_us for outcome in outcomes]),
        "codecs": _array([outcome.codec for outcome in outcomes]),
        "failures": _array([_failure_json(outcome.failure) for outcome in outcomes]),
        "bodies": _array([as_json(outcome.body) for outcome in outcomes]),
        "results": [results.get(task_id) for task_id in ids],
    }
    return [
        Write("outcomes_add", columns, len(outcomes), "the stored fence of a finished task"),
        *(_payload_writes("payloads_change", commit.erased) if commit.erased else ()),
        Write("tasks_remove", {"ids": ids}),
        Write(CHECKPOINTS_REMOVE, {"ids": ids}),
    ]


def _history_writes(commit: Commit) -> list[Write]:
    return [Write("history_add", _columns(("tasks", "parts", "entries"), commit.spilled))]


def _link_writes(name: str, links: Sequence[tuple[int, int]]) -> list[Write]:
    return [Write(name, _columns(("parents", "children"), links))]


def _idempotency_key_writes(commit: Commit) -> list[Write]:
    # Merge duplicate entries. If two different tasks claim one key in the same commit, the statement fails.
    latest = {(row.tenant, row.key, row.task if row.digest else 0): row for row in commit.keys}
    rows = [(row.tenant.encode(), row.key.encode(), row.task, row.digest, row.until_us) for row in latest.values()]
    columns: dict[str, object] = {**_columns(("tenants", "keys", "tasks", "digests", "until_us"), rows)}
    columns["now_us"] = commit.now_us
    return [Write("keys_put", columns, len(rows), "an idempotency key that is still in force")]


def _fact_writes(commit: Commit) -> list[Write]:
    rows = [
        (component.encode(), key.encode(), None if value is None else as_json(value))
        for component, key, value in commit.facts
    ]
    columns: dict[str, object] = {**_columns(("components", "keys", "texts"), rows)}
    columns["now_us"] = commit.now_us
    put = Write("facts_put", columns)
    return [put, Write("facts_remove", columns)] if any(row[2] is None for row in rows) else [put]


def _record_writes(commit: Commit) -> list[Write]:
    writes = []
    for name, changes in zip(("records_put", "records_remove"), record_changes(commit), strict=True):
        if rows := [
            (change.collection.encode(), change.key.encode(), change.expires_us, change.value) for change in changes
        ]:
            writes.append(Write(name, _columns(("collections", "keys", "expires_us", "contents"), rows)))
    return writes


def _answer_index_writes(commit: Commit) -> list[Write]:
    names = (
        "batches",
        "tasks",
        "handlers",
        "digests",
        "occurrences",
        "token_limits",
        "jobs",
        "completions",
        "contents",
    )
    writes = []
    for name, entries in entry_changes(commit):
        columns = _columns(names, [msgspec.structs.astuple(entry) for entry in entries])
        columns["completions"] = [completion_text(entry.completion) for entry in entries]
        writes.append(Write(name, columns))
    return writes


def _definition_writes(commit: Commit) -> list[Write]:
    latest = {definition.version: definition for definition in commit.definitions}
    rows = [
        (definition.version, definition.name, definition.created_us, definition.content)
        for definition in latest.values()
    ]
    return [Write("definitions_add", _columns(("versions", "names", "created_us", "contents"), rows))]


_RUN_COLUMNS: Final = (
    "ids",
    "states",
    "versions",
    "names",
    "tenants",
    "priorities",
    "created_us",
    "ended_us",
    "tries",
    "inputs",
    "outputs",
    "failures",
    "callbacks",
)


def _run_writes(commit: Commit) -> list[Write]:
    latest = {run.id: run for run in commit.runs}
    rows = [(*msgspec.structs.astuple(run)[:-2], _failure_json(run.failure), run.callback) for run in latest.values()]
    return [Write("runs_put", _columns(_RUN_COLUMNS, rows))]


_STEP_COLUMNS: Final = ("runs", "numbers", "items", "tasks", "states", "at_us", "datas", "failures")


def _step_writes(commit: Commit) -> list[Write]:
    latest = {step.key: step for step in commit.steps}
    rows = [
        (*step.key, step.task, step.state, step.at_us, step.data, _failure_json(step.failure))
        for step in latest.values()
    ]
    return [Write("steps_put", _columns(_STEP_COLUMNS, rows))]


def _failure_json(failure: Failure | None) -> str | None:
    return None if failure is None else as_json(failure)


def _intake_writes(commit: Commit) -> list[Write]:
    return [Write("intake_remove", {"places": list(commit.taken)}, len(commit.taken), "a row of the intake")]


def _purge_writes(commit: Commit) -> list[Write]:
    return [Write(PURGE_CHOOSE, {**_columns(("firsts", "lasts"), commit.purged), "limit": commit.purge_rows})]


MAKERS: Final[Makers] = {
    "shards": _shard_writes,
    "batches": _batch_writes,
    "replayed": _replay_writes,
    "accepted": _new_task_writes,
    "payloads": lambda commit: _payload_writes("payloads_add", commit.payloads),
    "passed": _next_stage_writes,
    "updated": _changed_task_writes,
    "spilled": _history_writes,
    "saved": lambda commit: _payload_writes("checkpoints_put", list({item.id: item for item in commit.saved}.values())),
    "ended": _outcome_writes,
    "results": lambda _: [],  # written with their outcomes
    "links": lambda commit: _link_writes("links_add", commit.links),
    "links_done": lambda commit: _link_writes("links_remove", commit.links_done),
    "releases": lambda commit: [Write("releases_add", {"ids": list(commit.releases)})],
    "releases_done": lambda commit: [Write("releases_remove", {"ids": list(commit.releases_done)})],
    "keys": _idempotency_key_writes,
    "facts": _fact_writes,
    "records": _record_writes,
    "entries": _answer_index_writes,
    "definitions": _definition_writes,
    "runs": _run_writes,
    "steps_gone": lambda commit: [Write("steps_remove", _columns(("runs", "numbers", "items"), commit.steps_gone))],
    "steps": _step_writes,
    "taken": _intake_writes,
    "purged": _purge_writes,
}
