"""Decode and present the intake: tasks and batches that clients have enqueued and no scheduler has admitted yet."""

from contextlib import suppress
from typing import Any, Final

import msgspec

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.kernel.ids import IdRange, encode
from wsaios.kernel.ports.ledger import Payload, TaskView
from wsaios.kernel.states import State
from wsaios.kernel.tasks.intake import NOT_ADMITTED, IntakeBatch, IntakeKind, IntakeRecord, IntakeRows, IntakeTask
from wsaios.kernel.tasks.stage import put_stages
from wsaios.kernel.tasks.task import Batch, BatchState, NewTask, Shard, Task, new_body, priority_class_of
from wsaios.ledger.postgres.driver.session import Session

_CALLS: Final = msgspec.msgpack.Decoder(list[IntakeTask])
_HEAD: Final = msgspec.msgpack.Decoder(IntakeBatch)
_ROWS: Final = msgspec.msgpack.Decoder(IntakeRows)


def records_of(rows: list[Any]) -> list[IntakeRecord]:
    """Convert rows of the `intake` table to records."""
    return [IntakeRecord(*row) for row in rows]


def tasks_of(record: IntakeRecord) -> list[tuple[int, IntakeTask]]:
    """Decode the tasks in a record, each with its id. The record must not be a batch header."""
    ids = IdRange(record.first, record.length).span(0, record.length)
    if record.kind == IntakeKind.TASKS:
        return list(zip(ids, _CALLS.decode(record.body), strict=True))
    part = _ROWS.decode(record.body)
    task = part.like.task
    given = part.like.given
    calls = [IntakeTask(msgspec.structs.replace(task, payload=payload), given) for payload in part.rows]
    return list(zip(ids, calls, strict=True))


def template_tasks(record: IntakeRecord) -> list[NewTask]:
    """Return the tasks in a record, or the template task of a batch header.

    The list is empty for a record of batch rows, and for one that cannot be decoded.
    """
    with suppress(msgspec.MsgspecError):
        if record.kind == IntakeKind.TASKS:
            return [left.task for _, left in tasks_of(record)]
        if record.kind == IntakeKind.BATCH:
            return [_HEAD.decode(record.body).like.task]
    return []


def batch_of(record: IntakeRecord) -> Batch:
    """Decode a batch header into a `Batch`."""
    head = _HEAD.decode(record.body)
    put_stages(head.meta, head.like.task.then)
    return Batch(
        record.first,
        BatchState.SEALED,
        head.like.task.handler,
        head.like.task.tenant,
        record.at_us,
        record.at_us,
        head.rows,
        head.keep,
        head.key,
        head.ranges,
        {},
        head.meta,
    )


async def view_of(session: Session, task_id: int) -> TaskView | None:
    """Return the view of a task that is in the intake, or None if it is not there.

    Raises:
        LedgerUnavailable: this version cannot decode the task.
    """
    for record in records_of(await session.rows("intake_of", id=task_id)):
        if record.kind == IntakeKind.BATCH:
            continue
        try:
            return next((_view(record, *call) for call in tasks_of(record) if call[0] == task_id), None)
        except msgspec.MsgspecError as error:
            reason = (
                f"{encode(task_id)} was enqueued by another version of wsaios and needs a scheduler of that version"
            )
            raise LedgerUnavailable(session.ledger, reason) from error
    return None


async def views_after(session: Session, after: int, limit: int) -> list[TaskView]:
    """Return up to `limit` tasks in the intake with id > `after`, by id."""
    views: list[TaskView] = []
    while len(views) < limit:
        rows = records_of(await session.rows("intake_after", after=after, limit=limit))
        for record in rows:
            # Skip records from a newer version; only a scheduler of that version can decode them.
            with suppress(msgspec.MsgspecError):
                views += [_view(record, *call) for call in tasks_of(record) if call[0] > after]
        if len(rows) < limit:
            break
        after = IdRange(rows[-1].first, rows[-1].length).last
    return views[:limit]


async def batch_in(session: Session, batch_id: int) -> Batch | None:
    """Return the batch with this id if its header is in the intake and can be decoded, else None."""
    for record in records_of(await session.rows("intake_of", id=batch_id)):
        if record.kind == IntakeKind.BATCH and record.first == batch_id:
            with suppress(msgspec.MsgspecError):
                return batch_of(record)
    return None


async def batches_in(session: Session, limit: int) -> list[Batch]:
    """Return the batches whose headers are in the intake, newest first."""
    batches: list[Batch] = []
    for record in records_of(await session.rows("intake_heads", limit=limit)):
        with suppress(msgspec.MsgspecError):
            batches.append(batch_of(record))
    return batches


def _view(record: IntakeRecord, task_id: int, left: IntakeTask) -> TaskView:
    new = left.task
    at_us = record.at_us
    state = State.PENDING
    shard = Shard(
        0, new.lane, new.tenant, new.handler, record.batch, new.concurrency_key, priority_class_of(new.priority)
    )
    due_us = left.due_us(at_us)
    body = new_body(new, record.batch, at_us, due_us)
    body.reason = NOT_ADMITTED
    body.history = [(state, at_us, 1, NOT_ADMITTED)]
    task = Task(task_id, 0, state, 1, 0, due_us, new.expires_us, body)
    return TaskView(shard, live=task, payload=Payload(task_id, new.codec, new.payload))
