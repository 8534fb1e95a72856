"""Answer the request for a page of a transcript."""

import asyncio
from itertools import islice
from typing import Final

import msgspec
from msgspec.structs import replace

from wsaios.definitions.calls import check_integer
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.functions.durable import APPROVALS, STEPS, WaitView, approval_key, prefix_of
from wsaios.kernel.functions.transcript import PAGE_ENTRIES, REQUESTS, TranscriptPage, TranscriptStep
from wsaios.kernel.ids import IdRange, encode, walk
from wsaios.kernel.ports.ledger import TaskView
from wsaios.kernel.reports.views import moment_or_none
from wsaios.kernel.storage.record import Record
from wsaios.scheduler import requests
from wsaios.scheduler.service.inspection.inspect import Inspector
from wsaios.scheduler.service.inspection.step_views import step_view
from wsaios.scheduler.service.storage.async_reads import AsyncReads
from wsaios.scheduler.service.storage.records import RecordService
from wsaios.scheduler.service.transcripts.conversations import Conversations
from wsaios.scheduler.service.transcripts.entries import entry_of, with_model_call
from wsaios.scheduler.service.transcripts.outline import Listed, outline

_PAGE_BYTES: Final = 4 << 20
_SCAN_RECORDS: Final = 1000
_LINKED_ROWS: Final = 20


class TranscriptReader:
    """Reads transcripts from the ledger. The work that grows with a transcript's length runs in a thread."""

    def __init__(self, reads: AsyncReads, records: RecordService, inspector: Inspector) -> None:
        self._reads = reads
        self._records = records
        self._inspector = inspector

    async def page(self, request: requests.TaskTranscript) -> bytes:
        """Return the `TranscriptPage` that follows a cursor. It ends after the entry that fills it, so none is cut.

        Raises:
            InvalidInput, UnknownTask
        """
        limit = check_integer("limit", request.limit, 1, PAGE_ENTRIES)
        after = _position_in(request.cursor)
        task = await self._inspector.view(request.task)
        records = await self._scan(STEPS, request.task) if task.row.body.durable else []
        steps = await asyncio.to_thread(outline, records)
        wanted = [listed for listed in steps if listed.position > after and _has_changed(listed, request.since_us)]
        entries = await self._entries(task, wanted[:limit])
        has_calls = any(listed.step.kind == "call" for listed in wanted[:limit])
        kept = await self._scan(REQUESTS, request.task) if has_calls else []
        items = await asyncio.to_thread(_filled_page, request.task, steps, kept, entries)
        changed_us = max((listed.step.ended_us for listed in steps), default=None)
        page = TranscriptPage(
            items=items,
            next=_cursor_after(wanted[len(items) - 1]) if len(items) < len(wanted) else None,
            total=len(steps),
            as_of=moment_or_none(changed_us),
            finished=task.outcome is not None,
        )
        return msgspec.json.encode(page)

    async def _entries(self, task: TaskView, steps: list[Listed]) -> list[tuple[Listed, TranscriptStep]]:
        """Pair each step with its entry, which has all but the messages of a child task."""
        finished = task.outcome is not None
        child_ids = [listed.step.child for listed in steps if listed.step.kind == "call"]
        children = await self._reads.tasks_by_id(child_ids) if child_ids else []
        handlers = {child.row.id: child.shard.handler for child in children}
        entries = []
        for listed in steps:
            step = listed.step
            entry = entry_of(listed, await step_view(step, self._inspector.accounts, ended=finished), finished=finished)
            if step.kind == "call":
                entry = replace(entry, handler=handlers.get(step.child))
            elif step.kind == "call_many" and (batch := await self._reads.batch(step.child)):
                row_ids = islice(walk([IdRange(*bounds) for bounds in batch.ranges]), _LINKED_ROWS)
                entry = replace(entry, handler=batch.handler, rows=batch.rows, row_tasks=list(map(encode, row_ids)))
            elif step.kind == "wait_for" and entry.state == "waiting":
                for record in await self._records.get(APPROVALS, [approval_key(task.shard.tenant, listed.key)]):
                    entry = replace(entry, event=msgspec.json.decode(record.value, type=WaitView).event)
            entries.append((listed, entry))
        return entries

    async def _scan(self, collection: str, task: int) -> list[Record]:
        """Return a task's records, read from the last key to the first.

        In this order a request, whose key sorts after those of all pieces, is never read without its pieces.
        """
        records: list[Record] = []
        while True:
            after = records[-1].key if records else ""
            page = await self._records.scan(collection, prefix_of(task), after, _SCAN_RECORDS, descending=True)
            records += page
            if len(page) < _SCAN_RECORDS:
                return records


def _filled_page(
    task: int, steps: list[Listed], kept: list[Record], entries: list[tuple[Listed, TranscriptStep]]
) -> list[TranscriptStep]:
    """Add the messages to the first of these entries, until they fill a page."""
    conversations = Conversations(task, {record.key: record.value for record in kept}, steps)
    items: list[TranscriptStep] = []
    size_bytes = 0
    for listed, entry in entries:
        if size_bytes > _PAGE_BYTES:
            break
        items.append(with_model_call(entry, listed, conversations))
        size_bytes += len(msgspec.json.encode(items[-1]))
    return items


def _has_changed(listed: Listed, since_us: int | None) -> bool:
    ended_us = listed.step.ended_us
    return since_us is None or not ended_us or ended_us >= since_us


def _cursor_after(listed: Listed) -> str:
    return msgspec.json.encode(listed.position).hex()


def _position_in(cursor: str) -> tuple[int, str]:
    try:
        return msgspec.json.decode(bytes.fromhex(cursor), type=tuple[int, str]) if cursor else (-1, "")
    except (ValueError, msgspec.MsgspecError):
        raise InvalidInput("cursor", f"must be the `next` of an earlier page, not {cursor!r:.80}") from None
