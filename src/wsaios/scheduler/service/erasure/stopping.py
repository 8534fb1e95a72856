"""Stop all that an erasure covers, so that nothing writes about it any more."""

from contextlib import suppress
from typing import Final

from wsaios.kernel.errors import NotPossible, UnknownBatch, UnknownRun, UnknownTask, UnknownTrigger
from wsaios.kernel.goals.goal import GoalView
from wsaios.kernel.ids import encode
from wsaios.kernel.ports import events
from wsaios.kernel.states import ENDED, State
from wsaios.kernel.storage import openai_records
from wsaios.kernel.storage.chunks import tenant_key
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.lock import SERVER_TENANT
from wsaios.kernel.tasks.task import DEFAULT_TENANT
from wsaios.kernel.workflows.run import RunState
from wsaios.scheduler import requests
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.calls.locks import LockService
from wsaios.scheduler.service.components.goals import GoalService
from wsaios.scheduler.service.control import ControlService
from wsaios.scheduler.service.erasure.scope import Scope, names_of
from wsaios.scheduler.service.posting import post
from wsaios.scheduler.service.storage.async_reads import AsyncReads
from wsaios.scheduler.service.storage.records import RecordService
from wsaios.scheduler.service.workflows.triggers import TriggerService

_UNFINISHED: Final = tuple(state for state in State if state not in ENDED)
_REASON: Final = "it is being erased"
_HOLDER: Final = "erasure"
_LEASE_S: Final = 10.0


class Stopper:
    """Removes triggers, finishes goals and cancels work. Undos still run. Every part can be repeated."""

    def __init__(
        self,
        loop: Loop,
        reads: AsyncReads,
        records: RecordService,
        control: ControlService,
        triggers: TriggerService,
        goals: GoalService,
        locks: LockService,
    ) -> None:
        self._loop = loop
        self._reads = reads
        self._records = records
        self._control = control
        self._triggers = triggers
        self._goals = goals
        self._locks = locks

    async def triggers_of(self, tenant: str) -> list[str]:
        """Return the names of the triggers that start work for a tenant."""
        specs = [view.spec for view in await self._triggers.views()]
        return [
            spec.name for spec in specs if tenant == (spec.start.options.get("tenant") or spec.owner or DEFAULT_TENANT)
        ]

    async def goals_of(self, tenant: str) -> list[GoalView]:
        """Return a tenant's goals, including the finished ones."""
        return await self._goals.views("", tenant)

    async def stop_sources(self, scope: Scope) -> int:
        """Keep a tenant's triggers and goals from starting more work. Return the number of removed triggers."""
        triggers = await self.triggers_of(scope.tenant)
        for name in triggers:
            with suppress(UnknownTrigger):
                await self._triggers.act("remove", name)
        for goal in await self.goals_of(scope.tenant):
            scope.progress.work.add(goal["id"])
            await self._goals.act(requests.GoalAct("finish", goal["id"]))
        return len(triggers)

    async def stop_work(self, scope: Scope) -> str:
        """Cancel what is unfinished, and note the batches and runs. Say what may still write, if anything may."""
        causes = []
        if scope.erasure.is_whole_tenant:
            causes += await self._close_gateway_jobs(scope)
        # Work is cancelled before its parts, so that it does not react to their end.
        for run in await scope.runs():
            scope.progress.work.add(name := encode(run.id, "run"))
            if run.state < RunState.SUCCEEDED:
                causes.append(f"{name} has not ended")
                await self._cancel(events.Scope("run", run.id))
        batches = await scope.batches()
        for batch in batches:
            scope.add_batch(batch)
        causes += [f"{encode(task)} is still in the intake" for task in await scope.tasks_in_intake()]
        causes += await self._cancel_tasks(scope)
        core = self._loop.core
        if core is None:
            return "the scheduler is recovering from a failed commit"
        for batch in batches:
            if batch.id in core.table.batches:
                causes.append(f"{encode(batch.id, 'batch')} has not ended")
                await self._cancel(events.Scope("batch", batch.id))
        for job in core.cycle.provider_rows.jobs.values():
            if job.tenant == scope.tenant and scope.covers([name := encode(job.batch, "batch")]):
                causes.append(f"{name} is still at its provider")
        stopping = await self._reads.tasks_by_id(sorted(core.erasures.stopping_tasks()))
        causes += [f"{encode(view.row.id)} is still stopping" for view in stopping if scope.covers_task(view)]
        # What the work has written last must be in the ledger before anything is deleted.
        await post(self._loop, events.Barrier)
        return next(iter(causes), "")

    async def _cancel_tasks(self, scope: Scope) -> list[str]:
        causes: list[str] = []
        undos: set[str] = set()
        async for page in scope.tasks(_UNFINISHED):
            for view in page:
                name = encode(view.row.id)
                if view.row.body.durable is not None and view.row.body.durable.undoes:
                    undos.add(name)
                    causes.insert(0, f"the undo {name} has not ended")
                elif not view.shard.batch and undos.isdisjoint(names_of(view)):
                    await self._cancel(events.Scope("task", view.row.id))
            causes.append(f"{encode(page[0].row.id)} has not ended")
        return causes

    async def _cancel(self, work: events.Scope) -> None:
        with suppress(NotPossible, UnknownTask, UnknownBatch, UnknownRun):
            await self._control.act(requests.ActOn("cancel", work, _REASON))

    async def _close_gateway_jobs(self, scope: Scope) -> list[str]:
        """Take the tenant's open jobs away from the servers, which would otherwise write their output files."""
        causes = []
        prefix = tenant_key(scope.tenant)
        async for page in scope.records(openai_records.OPEN_JOBS, prefix):
            for record in page:
                job_id = record.key.removeprefix(prefix)
                if await self._locks.act(requests.LockAct("acquire", job_id, _HOLDER, _LEASE_S, SERVER_TENANT)):
                    await self._records.write([RecordChange(openai_records.JOBS, record.key, None)])
                    await self._locks.act(requests.LockAct("release", job_id, _HOLDER, _LEASE_S, SERVER_TENANT))
                else:
                    causes.append(f"a server is working on {job_id}")
        return causes
