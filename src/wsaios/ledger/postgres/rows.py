"""Build the PostgreSQL statements and parameters for each family of a commit, with one array per column."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from wsaios.kernel.ports.ledger import Commit, Payload, StageAdvance
from wsaios.kernel.task import Batch, BatchState, Failure, Task
from wsaios.ledger.prepared import CHECKPOINTS_REMOVE, PASSED, Makers, Write, as_json, entry_changes, record_changes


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


def _bytes(name: str, payloads: Sequence[Payload | StageAdvance]) -> list[Write]:
    columns = {
        "ids": _array([item.id for item in payloads]),
        "codecs": _array([item.codec for item in payloads]),
        "data": [item.data for item in payloads],
    }
    return [Write(name, columns)]


def _tasks(tasks: Sequence[Task]) -> dict[str, str]:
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


def _shards(batch: Commit) -> list[Write]:
    names = ("ids", "lanes", "tenants", "handlers", "batches", "concurrency_keys", "grades", "accounts")
    return [Write("shards_add", _columns(names, [msgspec.structs.astuple(shard) for shard in batch.shards]))]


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


def _batches(batch: Commit) -> list[Write]:
    # A statement may change a row only once, so keep only the last version of each batch.
    latest = {row.id: row for row in batch.batches}
    return [Write("batches_put", _columns(_BATCH_COLUMNS, [_batch(row) for row in latest.values()]))]


def _batch(row: Batch) -> tuple[object, ...]:
    return (
        row.id,
        row.state,
        row.handler,
        row.tenant,
        row.created_us,
        row.sealed_us,
        row.rows,
        row.keep,
        None if row.key is None else row.key.encode(),
        as_json(row.ranges),
        as_json(row.ended),
        as_json(row.meta),
        row.state == BatchState.STAGING or sum(row.ended.values()) < row.rows,
    )


def _accepted(batch: Commit) -> list[Write]:
    grown = growth((task.shard for task in batch.accepted), 1)
    return [
        Write("tasks_add", _tasks(batch.accepted)),
        Write("shards_grow", grown, len(grown["ids"]), "the shard of a new task"),
    ]


def _passed(batch: Commit) -> list[Write]:
    moves = [(one.id, one.stored_fence, one.was, one.shard) for one in batch.passed]
    grown = Counter([one.shard for one in batch.passed])
    grown.subtract([one.was for one in batch.passed])
    columns = _columns(("ids", "stored_fences", "were", "shards"), moves)
    growth = {"ids": list(grown), "tasks": list(grown.values())}
    return [
        Write("tasks_pass", columns, len(moves), PASSED),
        Write("shards_grow", growth, len(grown), "the shard of a task that moves to its next handler"),
        *_bytes("payloads_change", batch.passed),
        Write(CHECKPOINTS_REMOVE, columns),
    ]


def _replayed(batch: Commit) -> list[Write]:
    columns = _tasks(batch.replayed)
    return [
        Write("outcomes_recall", columns, len(batch.replayed), "the outcome of a replayed task"),
        Write("tasks_add", columns),
    ]


def _updated(batch: Commit) -> list[Write]:
    columns = _tasks(batch.updated)
    columns["stored_fences"] = _array([task.stored_fence for task in batch.updated])
    return [Write("tasks_change", columns, len(batch.updated), "the stored fence of a changed task")]


def _ended(batch: Commit) -> list[Write]:
    outcomes = batch.ended
    results = {item.id: item.data for item in batch.results}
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
        "failures": _array([_failed(outcome.failure) for outcome in outcomes]),
        "bodies": _array([as_json(outcome.body) for outcome in outcomes]),
        "results": [results.get(task_id) for task_id in ids],
    }
    return [
        Write("outcomes_add", columns, len(outcomes), "the stored fence of a finished task"),
        *(_bytes("payloads_change", batch.erased) if batch.erased else ()),
        Write("tasks_remove", {"ids": ids}),
        Write(CHECKPOINTS_REMOVE, {"ids": ids}),
    ]


def _spilled(batch: Commit) -> list[Write]:
    return [Write("history_add", _columns(("tasks", "parts", "entries"), batch.spilled))]


def _links(name: str, links: Sequence[tuple[int, int]]) -> list[Write]:
    return [Write(name, _columns(("parents", "children"), links))]


def _keys(batch: Commit) -> list[Write]:
    # Merge duplicate entries. If two different tasks claim one key in the same commit, the statement fails.
    latest = {(row.tenant, row.key, row.task if row.digest else 0): row for row in batch.keys}
    rows = [(row.tenant.encode(), row.key.encode(), row.task, row.digest, row.until_us) for row in latest.values()]
    columns: dict[str, object] = {**_columns(("tenants", "keys", "tasks", "digests", "until_us"), rows)}
    columns["now_us"] = batch.now_us
    return [Write("keys_put", columns, len(rows), "an idempotency key that is still in force")]


def _facts(batch: Commit) -> list[Write]:
    rows = [
        (component.encode(), key.encode(), None if value is None else as_json(value))
        for component, key, value in batch.facts
    ]
    columns: dict[str, object] = {**_columns(("components", "keys", "texts"), rows)}
    columns["now_us"] = batch.now_us
    put = Write("facts_put", columns)
    return [put, Write("facts_remove", columns)] if any(row[2] is None for row in rows) else [put]


def _records(batch: Commit) -> list[Write]:
    writes = []
    for name, changes in zip(("records_put", "records_remove"), record_changes(batch), strict=True):
        if rows := [
            (change.collection.encode(), change.key.encode(), change.expires_us, change.value) for change in changes
        ]:
            writes.append(Write(name, _columns(("collections", "keys", "expires_us", "contents"), rows)))
    return writes


def _entries(batch: Commit) -> list[Write]:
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
    for name, entries in entry_changes(batch):
        columns = _columns(names, [msgspec.structs.astuple(entry) for entry in entries])
        columns["completions"] = [entry.completion and as_json(entry.completion) for entry in entries]
        writes.append(Write(name, columns))
    return writes


def _definitions(batch: Commit) -> list[Write]:
    latest = {definition.version: definition for definition in batch.definitions}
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


def _runs(batch: Commit) -> list[Write]:
    latest = {run.id: run for run in batch.runs}
    rows = [(*msgspec.structs.astuple(run)[:-2], _failed(run.failure), run.callback) for run in latest.values()]
    return [Write("runs_put", _columns(_RUN_COLUMNS, rows))]


_STEP_COLUMNS: Final = ("runs", "numbers", "items", "tasks", "states", "at_us", "datas", "failures")


def _steps(batch: Commit) -> list[Write]:
    latest = {step.key: step for step in batch.steps}
    rows = [
        (*step.key, step.task, step.state, step.at_us, step.data, _failed(step.failure)) for step in latest.values()
    ]
    return [Write("steps_put", _columns(_STEP_COLUMNS, rows))]


def _failed(failure: Failure | None) -> str | None:
    return None if failure is None else as_json(failure)


def _taken(batch: Commit) -> list[Write]:
    return [Write("intake_remove", {"places": list(batch.taken)}, len(batch.taken), "a row of the intake")]


MAKERS: Final[Makers] = {
    "shards": _shards,
    "batches": _batches,
    "replayed": _replayed,
    "accepted": _accepted,
    "payloads": lambda batch: _bytes("payloads_add", batch.payloads),
    "passed": _passed,
    "updated": _updated,
    "spilled": _spilled,
    "saved": lambda batch: _bytes("checkpoints_put", list({item.id: item for item in batch.saved}.values())),
    "ended": _ended,
    "results": lambda _: [],
    "links": lambda batch: _links("links_add", batch.links),
    "links_done": lambda batch: _links("links_remove", batch.links_done),
    "releases": lambda batch: [Write("releases_add", {"ids": list(batch.releases)})],
    "releases_done": lambda batch: [Write("releases_remove", {"ids": list(batch.releases_done)})],
    "keys": _keys,
    "facts": _facts,
    "records": _records,
    "entries": _entries,
    "definitions": _definitions,
    "runs": _runs,
    "steps_gone": lambda batch: [Write("steps_remove", _columns(("runs", "numbers", "items"), batch.steps_gone))],
    "steps": _steps,
    "taken": _taken,
    "purged": lambda _: [],
}
