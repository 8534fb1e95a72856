"""Find the work and the other things that an erasure covers."""

from collections.abc import AsyncIterator, Iterable
from typing import Final, cast

import msgspec

from wsaios.kernel.chats import records as chats
from wsaios.kernel.costs import accounts
from wsaios.kernel.erasure.erasures import Erasure
from wsaios.kernel.functions.durable import end_of
from wsaios.kernel.ids import Prefix, decode, encode, join, millisecond_of
from wsaios.kernel.ports.filters import ID_MAX, BatchFilter, TaskFilter
from wsaios.kernel.ports.ledger import RecordsBetween, RecordsByKey, RunsBefore, TaskView
from wsaios.kernel.storage.record import Record
from wsaios.kernel.tasks.task import Batch
from wsaios.kernel.workflows.run import Run
from wsaios.scheduler.service.inspection.inspect import Inspector
from wsaios.scheduler.service.storage.async_reads import AsyncReads

PAGE: Final = 500
_CLOCK_SKEW_MS: Final = 3_600_000
"""Ids come from the clocks of several machines, so a task may have a lower id than the work that started it."""


class Progress(msgspec.Struct):
    """The record of an unfinished erasure. It remembers what only things that are already deleted would lead to.

    Attributes:
        work: The ids of the batches, runs and goals that it covers.
        blobs: The keys of the blobs that the erased part of a tenant's work has used.
    """

    erasure: Erasure
    work: set[str] = set()
    blobs: set[str] = set()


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
        self._after = 0

    async def load(self) -> None:
        """Find the tasks from which all other work of a chat or a task descends."""
        erasure = self.erasure
        if erasure.is_whole_tenant:
            return
        if erasure.chat:
            pages = self.records(chats.CHATS, chats.chat_prefix(self.tenant, erasure.chat))
            turns = {chats.task_of(record.key) async for page in pages for record in page}
            self.turns = sorted(turn for turn in turns if turn <= erasure.task)
        roots = {*self.turns, erasure.task}
        self._roots = set(map(encode, roots))
        self._after = join(max(0, millisecond_of(min(roots)) - _CLOCK_SKEW_MS), 0, 0)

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
        where = TaskFilter(states, self.tenant, work=self._work())
        after = self._after
        while page := await self._inspector.task_views(where, after, PAGE):
            after = page[-1].row.id
            if covered := list(filter(self.covers_task, page)):
                yield covered

    async def batches(self) -> list[Batch]:
        """Return the batches."""
        batches: list[Batch] = []
        before = ID_MAX
        while before > self._after and (page := await self._reads.batch_list(PAGE, BatchFilter(before, self.tenant))):
            before = page[-1].id
            batches += [batch for batch in page if self.covers(accounts.lineage_in(batch.meta).above)]
        return batches

    async def runs(self) -> list[Run]:
        """Return the runs, without their inputs and outputs."""
        runs: list[Run] = []
        before = ID_MAX
        while before > self._after and (page := await self._runs_before(before)):
            before = page[-1].id
            above = await self._work_above(page)
            runs += [run for run in page if self.covers(above.get(accounts.terms_key(encode(run.id, "run")), ()))]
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

    def _work(self) -> dict[str, int]:
        """Return the ids that `covers` looks for, with their numbers."""
        if self.erasure.is_whole_tenant:
            return {}
        return {name: decode(name, cast("Prefix", accounts.kind_of(name))) for name in self._roots | self.progress.work}

    async def _runs_before(self, before: int) -> list[Run]:
        return (await self._reads.asked(RunsBefore(before, (), PAGE, self.tenant, with_input=False))).runs

    async def _work_above(self, runs: list[Run]) -> dict[str, tuple[str, ...]]:
        keys = tuple(accounts.terms_key(encode(run.id, "run")) for run in runs)
        stored = (await self._reads.asked(RecordsByKey(accounts.ACCOUNTS, keys, 0))).records
        return {record.key: msgspec.json.decode(record.value, type=accounts.Terms).lineage.above for record in stored}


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
