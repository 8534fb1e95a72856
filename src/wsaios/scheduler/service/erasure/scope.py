"""Find the work and the other things that an erasure covers."""

from collections.abc import AsyncIterator, Collection, Iterable
from heapq import merge
from itertools import batched
from typing import Final

import msgspec

from wsaios.kernel.chats import records as chats
from wsaios.kernel.costs import accounts
from wsaios.kernel.erasure.descendants import DESCENDANTS, descendant_in
from wsaios.kernel.erasure.erasures import Erasure
from wsaios.kernel.functions.durable import end_of
from wsaios.kernel.ids import IdRange, Prefix, decode, encode
from wsaios.kernel.ports.filters import ID_MAX, BatchFilter, TaskFilter
from wsaios.kernel.ports.ledger import (
    BatchesById,
    RecordsBetween,
    RecordsByKey,
    RecordsUnder,
    RunsBefore,
    RunsById,
    TaskView,
)
from wsaios.kernel.storage.record import Record
from wsaios.kernel.tasks.task import CALLBACK_HANDLER, Batch
from wsaios.kernel.workflows.run import Run
from wsaios.scheduler.service.inspection.inspect import Inspector
from wsaios.scheduler.service.storage.async_reads import AsyncReads

PAGE: Final = 500


class Progress(msgspec.Struct):
    """The record of an unfinished erasure. It remembers what only things that are already deleted would lead to.

    Attributes:
        work: The ids of the batches, runs and goals that it covers.
        blobs: The keys of the blobs that the erased part of a tenant's work has used.
        rows: The ids of the rows of those batches, as the length of each `IdRange` by its first id.
    """

    erasure: Erasure
    work: set[str] = set()
    blobs: set[str] = set()
    rows: dict[int, int] = {}


class Scope:
    """Lists what one erasure covers. It never leaves the tenant, even if the tenant's work has started another's."""

    def __init__(self, progress: Progress, reads: AsyncReads, inspector: Inspector) -> None:
        self.progress = progress
        self.erasure = progress.erasure
        self.tenant = progress.erasure.tenant
        self.turns: list[int] = []
        """The tasks of the turns that it covers, oldest first."""
        self._reads = reads
        self._inspector = inspector
        self._roots: set[str] = set()

    async def load(self) -> None:
        """Find the tasks from which all other work of a chat or a task descends."""
        erasure = self.erasure
        if erasure.is_whole_tenant:
            return
        if erasure.chat:
            pages = self.records(chats.CHATS, chats.chat_prefix(self.tenant, erasure.chat))
            turns = {chats.task_of(record.key) async for page in pages for record in page}
            self.turns = sorted(turn for turn in turns if turn <= erasure.task)
        self._roots = set(map(encode, {*self.turns, erasure.task}))

    @property
    def roots(self) -> Collection[str] | None:
        """The ids of the tasks from which all that it covers descends, or None if it covers a whole tenant."""
        return None if self.erasure.is_whole_tenant else self._roots

    def add_batch(self, batch: Batch) -> None:
        """Note a batch that it covers, and where to find the rows once that is deleted."""
        self.progress.work.add(encode(batch.id, "batch"))
        if not self.erasure.is_whole_tenant:
            self.progress.rows.update(batch.ranges)

    def covers(self, names: Iterable[str]) -> bool:
        """Return whether it covers work of the tenant that has, or descends from, one of these ids."""
        if self.erasure.is_whole_tenant:
            return True
        return any(name in self._roots or name in self.progress.work for name in names)

    def covers_task(self, view: TaskView) -> bool:
        """Return whether it covers a task."""
        return view.shard.tenant == self.tenant and self.covers(names_of(view))

    async def tasks(self, states: tuple[int, ...] = ()) -> AsyncIterator[list[TaskView]]:
        """Yield pages of the tasks in these states, or in any, oldest first."""
        where = TaskFilter(states, self.tenant)
        if self.erasure.is_whole_tenant:
            after = 0
            while page := await self._inspector.task_views(where, after, PAGE):
                after = page[-1].row.id
                yield page
            return
        row_ids = [map(IdRange(first, length).at, range(length)) for first, length in self.progress.rows.items()]
        for ids in batched(merge(await self._linked("task"), *row_ids), PAGE, strict=False):
            # A link also leads to work whose idempotency key a task has only repeated. Its lineage tells that.
            views = [
                view
                for view in await self._reads.tasks_by_id(ids)
                if where.matches(view.shard, view.row.state)
                and (view.shard.handler == CALLBACK_HANDLER or self.covers_task(view))
            ]
            if views:
                yield sorted(views, key=lambda view: view.row.id)

    async def tasks_in_intake(self) -> list[int]:
        """Return the linked tasks that PostgreSQL's intake has yet to hand over, which `tasks` leaves out."""
        waiting: set[int] = set()
        for ids in batched(await self._linked("task"), PAGE, strict=False):
            if missing := set(ids) - {view.row.id for view in await self._reads.tasks_by_id(ids)}:
                _, unknown = await self._reads.ends(sorted(missing))
                waiting |= missing - set(unknown)
        return sorted(waiting)

    async def batches(self) -> list[Batch]:
        """Return the batches."""
        if not self.erasure.is_whole_tenant:
            ids = tuple(await self._linked("batch"))
            linked = (await self._reads.asked(BatchesById(ids))).batches if ids else []
            own = [batch for batch in linked if batch.tenant == self.tenant]
            return [batch for batch in own if self.covers(accounts.lineage_in(batch.meta).above)]
        batches: list[Batch] = []
        before = ID_MAX
        while page := await self._reads.batch_list(PAGE, BatchFilter(before, self.tenant)):
            before = page[-1].id
            batches += page
        return batches

    async def runs(self) -> list[Run]:
        """Return the runs."""
        if not self.erasure.is_whole_tenant:
            ids = tuple(await self._covered_runs(await self._linked("run")))
            linked = (await self._reads.asked(RunsById(ids))).runs if ids else []
            return [run for run in linked if run.tenant == self.tenant]
        runs: list[Run] = []
        before = ID_MAX
        while page := (await self._reads.asked(RunsBefore(before, (), PAGE, self.tenant, with_input=False))).runs:
            before = page[-1].id
            runs += page
        return runs

    async def records(self, collection: str, prefix: str) -> AsyncIterator[list[Record]]:
        """Yield pages of the records whose keys begin with `prefix`, even those that have expired."""
        low = prefix
        while True:
            query = RecordsBetween(collection, low, end_of(prefix), PAGE, descending=False, now_us=0)
            page = (await self._reads.asked(query)).records
            if not page:
                return
            yield page
            low = page[-1].key + "\0"

    async def _linked(self, kind: Prefix) -> list[int]:
        """Return the roots of one kind, and the work of that kind to which links lead, oldest first."""
        names = {name for name in self._roots if accounts.kind_of(name) == kind}
        for ancestors in batched(sorted(self._roots | self.progress.work), PAGE, strict=False):
            query = RecordsUnder(DESCENDANTS, tuple(f"{ancestor}/{kind}_" for ancestor in ancestors), 0)
            names.update(descendant_in(link.key) for link in (await self._reads.asked(query)).records)
        return sorted(decode(name, kind) for name in names)

    async def _covered_runs(self, ids: list[int]) -> list[int]:
        if not ids:
            return []
        by_key = {accounts.terms_key(encode(run, "run")): run for run in ids}
        stored = (await self._reads.asked(RecordsByKey(accounts.ACCOUNTS, tuple(by_key), 0))).records
        terms = {by_key[record.key]: msgspec.json.decode(record.value, type=accounts.Terms) for record in stored}
        return [run for run in terms if self.covers(terms[run].lineage.above)]


def names_of(view: TaskView) -> list[str]:
    """Return the id of a task, and those of the work that it is a part of or descends from."""
    body = view.row.body
    names = [encode(view.row.id), *(body.lineage.above if body.lineage else ())]
    if view.shard.batch:
        names.append(encode(view.shard.batch, "batch"))
    if body.step is not None:
        names.append(encode(body.step[0], "run"))
    if body.durable is not None and body.durable.parent:
        names.append(encode(body.durable.parent))
    return names
