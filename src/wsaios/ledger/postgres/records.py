"""Decode PostgreSQL result rows into the ledger's structs."""

from collections.abc import Sequence
from operator import itemgetter
from typing import Any, Final

import msgspec

from wsaios.kernel.ports.ledger import IdempotencyRow, Payload
from wsaios.kernel.storage.batch_meta import Meta
from wsaios.kernel.tasks.task import Batch, Body, Failure, Outcome, Shard, Task
from wsaios.kernel.workflows.run import Run, StepRow
from wsaios.ledger.prepared import payload_of

_BODIES: Final = msgspec.json.Decoder(list[Body])
_FAILURES: Final = msgspec.json.Decoder(list[Failure | None])
_FAILURE: Final = msgspec.json.Decoder(Failure)
_RANGES: Final = msgspec.json.Decoder(list[tuple[int, int]])
_ENDED: Final = msgspec.json.Decoder(dict[int, int])
_META: Final = msgspec.json.Decoder(Meta)
_TASK_COLUMNS: Final = itemgetter("id", "shard", "state", "fence", "key", "due_us", "expires_us", "body")

Rows = Sequence[Any]


def tasks_of(rows: Rows) -> list[Task]:
    """Decode rows into live tasks."""
    # Decode all bodies in one call: decoding them one at a time costs five times as much.
    bodies = _BODIES.decode(f"[{','.join([row[7] for row in rows])}]")
    return [
        Task(id_, shard, state, fence, key, due_us, expires_us, body, fence)
        for (id_, shard, state, fence, key, due_us, expires_us, _), body in zip(rows, bodies, strict=True)
    ]


def outcomes_of(rows: Rows) -> list[Outcome]:
    """Decode rows into outcomes, ignoring any extra trailing columns."""
    bodies = _BODIES.decode(f"[{','.join([row[10] for row in rows])}]")
    failures = _FAILURES.decode(f"[{','.join([row[9] or 'null' for row in rows])}]")
    outcomes = []
    for row, failure, body in zip(rows, failures, bodies, strict=True):
        id_, fence, state, shard, ended_us, key, expires_us, codec, size = row[:9]
        outcomes.append(Outcome(id_, fence, fence, state, shard, ended_us, key, expires_us, codec, size, failure, body))
    return outcomes


def tasks_and_outcomes_of(rows: Rows) -> tuple[list[Task], list[Outcome]]:
    """Decode the rows of ``tasks_and_outcomes_by_id``."""
    live = [_TASK_COLUMNS(row) for row in rows if row["ended_us"] is None]
    ended = [row for row in rows if row["ended_us"] is not None]
    return tasks_of(live), outcomes_of(ended)


def batches_of(rows: Rows) -> list[Batch]:
    """Decode rows into batches."""
    batches = []
    for row in rows:
        id_, state, handler, tenant, created_us, sealed_us, count, keep, key, ranges, ended, meta = row
        batches.append(
            Batch(
                id_,
                state,
                handler,
                tenant,
                created_us,
                sealed_us,
                count,
                keep,
                None if key is None else key.decode(),
                _RANGES.decode(ranges),
                _ENDED.decode(ended),
                _META.decode(meta),
            )
        )
    return batches


def runs_of(rows: Rows) -> list[Run]:
    """Decode rows into workflow runs."""
    runs = [Run(*row[:11]) for row in rows]
    for run, row in zip(runs, rows, strict=True):
        run.failure = _failure(row[11])
        run.callback = row[12]
    return runs


def steps_of(rows: Rows) -> list[StepRow]:
    """Decode rows into step rows."""
    steps = [StepRow(*row[:7]) for row in rows]
    for step, row in zip(steps, rows, strict=True):
        step.failure = _failure(row[7])
        step.ended, step.size = row[8:]
    return steps


def _failure(text: str | None) -> Failure | None:
    return None if text is None else _FAILURE.decode(text)


def shards_of(rows: Rows) -> list[Shard]:
    """Decode rows into shards."""
    return [Shard(*row) for row in rows]


def payloads_of(rows: Rows) -> dict[int, Payload]:
    """Decode rows into arguments, results or checkpoints, keyed by task id."""
    return {row[0]: payload_of(*row) for row in rows}


def keys_of(rows: Rows) -> list[IdempotencyRow]:
    """Decode rows into idempotency keys."""
    return [
        IdempotencyRow(tenant.decode(), key.decode(), task, digest, until_us)
        for tenant, key, task, digest, until_us in rows
    ]
