"""Answer the request for a page of a transcript."""

import asyncio
import secrets
from collections.abc import Iterator
from dataclasses import dataclass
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
_GROUP_STEPS: Final = 100
_SNAPSHOT_S: Final = 30.0
_MAX_SNAPSHOTS: Final = 4


class _Cursor(msgspec.Struct, frozen=True, array_like=True):
    """The `Listed.position` of a page's last step, and the name of the snapshot that the page came from."""

    started_us: int
    id: str
    snapshot: str = ""


@dataclass
class _Snapshot:
    """A task's steps as one page has read them. The next page carries on with it, unless it has expired."""

    task: TaskView
    steps: list[Listed]
    conversations: Conversations | None = None


class _Page:
    """Collects entries with their messages."""

    def __init__(self, conversations: Conversations) -> None:
        self.items: list[TranscriptStep] = []
        self._conversations = conversations
        self._size_bytes = 0

    @property
    def is_full(self) -> bool:
        return self._size_bytes > _PAGE_BYTES

    def fill(self, entries: list[tuple[Listed, TranscriptStep]]) -> None:
        """Add the first of these entries, until the page is full."""
        for listed, entry in entries:
            if self.is_full:
                break
            self.items.append(with_model_call(entry, listed, self._conversations))
            self._size_bytes += len(msgspec.json.encode(self.items[-1]))


class TranscriptReader:
    """Reads transcripts from the ledger. The work that grows with a transcript's length runs in a thread."""

    def __init__(self, reads: AsyncReads, records: RecordService, inspector: Inspector) -> None:
        self._reads = reads
        self._records = records
        self._inspector = inspector
        self._snapshots: dict[tuple[int, str], _Snapshot] = {}

    async def page(self, request: requests.TaskTranscript) -> bytes:
        """Return the `TranscriptPage` that follows a cursor. It ends after the entry that fills it, so none is cut.

        Raises:
            InvalidInput, UnknownTask
        """
        limit = check_integer("limit", request.limit, 1, PAGE_ENTRIES)
        cursor = _decode_cursor(request.cursor)
        task = await self._inspector.view(request.task)
        snapshot = self._snapshots.pop((request.task, cursor.snapshot), None) or await self._snapshot(task)
        steps = snapshot.steps
        after = cursor.started_us, cursor.id
        wanted = [listed for listed in steps if listed.position > after and _has_changed(listed, request.since_us)]
        items = await self._items(snapshot, wanted[:limit])
        changed_us = max((listed.step.ended_us for listed in steps), default=None)
        page = TranscriptPage(
            items=items,
            next=self._keep(snapshot, wanted[len(items) - 1]) if len(items) < len(wanted) else None,
            total=len(steps),
            as_of=moment_or_none(changed_us),
            finished=snapshot.task.outcome is not None,
        )
        return msgspec.json.encode(page)

    async def _snapshot(self, task: TaskView) -> _Snapshot:
        records = await self._scan(STEPS, task.row.id) if task.row.body.durable else []
        return _Snapshot(task, await asyncio.to_thread(outline, records))

    def _keep(self, snapshot: _Snapshot, last: Listed) -> str:
        """Keep a snapshot for a short time, and return the cursor of the page that follows the step `last` in it."""
        cursor = _Cursor(*last.position, secrets.token_hex(8))
        key = snapshot.task.row.id, cursor.snapshot
        self._snapshots[key] = snapshot
        asyncio.get_running_loop().call_later(_SNAPSHOT_S, self._snapshots.pop, key, None)
        if len(self._snapshots) > _MAX_SNAPSHOTS:
            del self._snapshots[next(iter(self._snapshots))]
        return msgspec.json.encode(cursor).hex()

    async def _items(self, snapshot: _Snapshot, steps: list[Listed]) -> list[TranscriptStep]:
        """Return the entries of the first of these steps, until they fill a page."""
        task_id = snapshot.task.row.id
        if snapshot.conversations is None and any(listed.step.kind == "call" for listed in steps):
            kept = {record.key: record.value for record in await self._scan(REQUESTS, task_id)}
            snapshot.conversations = await asyncio.to_thread(Conversations, task_id, kept, snapshot.steps)
        page = _Page(snapshot.conversations or Conversations(task_id, {}, []))
        for group in _groups(steps):
            await asyncio.to_thread(page.fill, await self._entries(snapshot.task, group))
            if page.is_full:
                break
        return page.items

    async def _entries(self, task: TaskView, steps: list[Listed]) -> list[tuple[Listed, TranscriptStep]]:
        """Pair each step with its entry, which has all but the messages of a child task."""
        finished = task.outcome is not None
        child_ids = [listed.step.child for listed in steps if listed.step.kind in {"call", "undo"}]
        children = await self._reads.tasks_by_id(child_ids) if child_ids else []
        handlers = {child.row.id: child.shard.handler for child in children}
        entries = []
        for listed in steps:
            step = listed.step
            entry = entry_of(listed, await step_view(step, self._inspector, ended=finished), finished=finished)
            if step.kind in {"call", "undo"}:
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


def _groups(steps: list[Listed]) -> Iterator[list[Listed]]:
    """Split steps into groups with at most about a page of results, so that few entries are built in vain."""
    group: list[Listed] = []
    size_bytes = 0
    for listed in steps:
        group.append(listed)
        size_bytes += len(listed.step.result)
        if size_bytes > _PAGE_BYTES or len(group) == _GROUP_STEPS:
            yield group
            group = []
            size_bytes = 0
    if group:
        yield group


def _has_changed(listed: Listed, since_us: int | None) -> bool:
    ended_us = listed.step.ended_us
    return since_us is None or not ended_us or ended_us >= since_us


def _decode_cursor(cursor: str) -> _Cursor:
    try:
        return msgspec.json.decode(bytes.fromhex(cursor), type=_Cursor) if cursor else _Cursor(-1, "")
    except ValueError, msgspec.MsgspecError:
        raise InvalidInput("cursor", f"must be the `next` of an earlier page, not {cursor!r:.80}") from None
