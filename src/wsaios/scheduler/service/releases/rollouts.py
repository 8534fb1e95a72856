"""Staged rollouts: a test run, a canary, then promotion or rollback. The leader drives them from stored records.

The *candidate* is the new version of a workflow, and *stable* the one before it. As a *canary*, it gets a share of the
new runs. The *route* has each version's share in percent.
"""

import asyncio
import time
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from wsaios.definitions.calls import check_integer, seconds
from wsaios.definitions.workflow.inputs import bind_input
from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.kernel.clock import Clock
from wsaios.kernel.errors import InvalidInput, NotPossible, UnknownHandler, UnknownRun, UnknownWorkflow
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.ports.log import Log
from wsaios.kernel.reports.views import RunView, moment
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.workflows.rollout import Rollout, RolloutOptions, RolloutState
from wsaios.kernel.workflows.run import Published, RunState
from wsaios.scheduler import requests
from wsaios.scheduler.core.workflows.catalog import ALL
from wsaios.scheduler.service.storage.records import RecordService
from wsaios.scheduler.service.workflows.runs import WorkflowService

POLL_S: Final = 0.25
_COLLECTION: Final = "rollouts"
_PAGE: Final = 1000
_RETRY_S: Final = 5.0
_MAX_BUSY_SHARE: Final = 0.05
"""The share of the time that one rollout may spend on reading runs."""


class RolloutService:
    """Starts rollouts and, between `begin` and `end`, advances them.

    Each step changes the route first and the record second, so a new leader can tell from the route what was done.

    Attributes:
        log: Set it before `begin`.
    """

    log: Log

    def __init__(self, workflows: WorkflowService, records: RecordService, clock: Clock) -> None:
        self._workflows = workflows
        self._versions = workflows.versions
        self._records = records
        self._clock = clock
        self._leads = False
        self._starting: set[str] = set()
        self._tasks: set[asyncio.Task[None]] = set()

    async def begin(self) -> None:
        """Continue the stored rollouts, and advance new ones from now on."""
        self._leads = True
        after = ""
        while page := await self._records.scan(_COLLECTION, "", after, _PAGE, descending=False):
            for record in page:
                self._start_driving(msgspec.json.decode(record.value, type=Rollout))
            after = page[-1].key

    async def end(self) -> None:
        """Leave the rollouts to the next leader."""
        self._leads = False
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def status(self, name: str) -> Rollout | None:
        """Return the latest rollout of a workflow, or None if it never had one."""
        records = await self._records.get(_COLLECTION, [name])
        return msgspec.json.decode(records[0].value, type=Rollout) if records else None

    async def start(self, request: requests.StartRollout) -> Rollout:
        """Publish a definition without routing runs to it, and store its rollout. A repeat returns that rollout.

        Raises:
            InvalidInput, UnknownHandler: an option is invalid, or no run of the plan could start.
            UnknownWorkflow: there is no earlier version to return to.
            NotPossible: another rollout is in progress, the route is split, or the plan is already in use.
        """
        plan = await asyncio.to_thread(self._workflows.check, request.definition)
        _check_options(plan, request.options)
        if plan.name in self._starting:
            raise NotPossible("roll out", f"workflow {plan.name!r}", "being rolled out")
        self._starting.add(plan.name)
        try:
            return await self._start(plan, request.options, request.note, request.who)
        finally:
            self._starting.discard(plan.name)

    async def _start(self, plan: WorkflowPlan, options: RolloutOptions, note: str, who: str) -> Rollout:
        name = plan.name
        what = f"workflow {plan.name!r}"
        try:
            published = await self._versions.published(name)
        except UnknownWorkflow:
            raise UnknownWorkflow(name, "a rollout needs a version to return to; publish the first one") from None
        latest = await self.status(name)
        if latest is not None and not latest.ended:
            if (_version_of(published, latest.candidate), latest.options) == (plan.version, options):
                return latest
            hint = "wait for it, or end it by cancelling its test run or by routing all runs to one version"
            raise NotPossible("roll out", what, f"in the rollout of v{latest.candidate}", hint)
        if len(published.route) > 1:
            raise NotPossible("roll out", what, "split between versions", "route all runs to one version first")
        (stable,) = published.route
        if _version_of(published, stable) == plan.version:
            raise NotPossible("roll out", what, f"already using this definition, as v{stable}")
        candidate = await self._versions.publish(plan, note, who, routed=False)
        rollout = Rollout(name, "testing", stable, candidate, options, who, moment(self._clock.now_us()))
        await self._store(rollout)
        self._start_driving(rollout)
        return rollout

    def _start_driving(self, rollout: Rollout) -> None:
        if self._leads and not rollout.ended:
            task = asyncio.create_task(self._drive(rollout), name="wsaios-rollout")
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _drive(self, rollout: Rollout) -> None:
        while not rollout.ended:
            began_s = time.monotonic()
            try:
                after = await self._advance(rollout)
                if after != rollout:
                    await self._store(after)
                rollout = after
            except Exception as error:  # noqa: BLE001  # only this loop ends the canary
                self.log.warning("a rollout could not advance", workflow=rollout.name, reason=str(error))
                await asyncio.sleep(_RETRY_S)
            else:
                if rollout.ended and rollout.state != "promoted":
                    self.log.warning("a new version was not promoted", workflow=rollout.name, reason=rollout.reason)
                await asyncio.sleep(min(_RETRY_S, max(POLL_S, (time.monotonic() - began_s) / _MAX_BUSY_SHARE)))

    async def _advance(self, rollout: Rollout) -> Rollout:
        """Take a rollout's next step, judging by the workflow's current route, and return the updated rollout."""
        published = await self._versions.published(rollout.name)
        if published.route == {rollout.candidate: ALL}:
            return self._ended(rollout, "promoted", "all new runs were routed to it")
        if published.route.keys() == {rollout.stable, rollout.candidate}:
            # Someone may have changed the share; the canary is judged all the same.
            canary = replace(rollout, state="canary", canary_at=rollout.canary_at or moment(self._clock.now_us()))
            return await self._judge(canary, _version_of(published, rollout.candidate))
        if published.route != {rollout.stable: ALL}:
            return self._ended(rollout, "superseded", "another version was published or routed to")
        if rollout.state == "canary":
            return self._ended(rollout, "rolled_back", f"all new runs were routed back to v{rollout.stable}")
        return await self._test(rollout, _version_of(published, rollout.candidate))

    async def _test(self, rollout: Rollout, version: str) -> Rollout:
        """Start or check the test run, if there is one. Once it has succeeded, route a share of runs to the canary."""
        options = rollout.options
        if options.test_input is not None:
            try:
                if rollout.test_run is None:
                    key: dict[str, Any] = {"idempotency_key": f"rollout:{version}:{rollout.started_at.timestamp()}"}
                    run_id = await self._workflows.start(await self._workflows.plan(version), options.test_input, key)
                    return replace(rollout, test_run=encode(run_id, "run"))
                run = await self._workflows.view(decode(rollout.test_run, "run"))
            except (InvalidInput, UnknownHandler, UnknownRun) as error:
                return self._ended(rollout, "rejected", f"no test run: {error}")
            if run.ended and run.state != RunState.SUCCEEDED.word:
                cause = f": {run.failure.message:.500}" if run.failure else ""
                return self._ended(rollout, "rejected", f"the test run ended as {run.state}{cause}")
            if self._overdue(rollout):
                return self._ended(rollout, "rejected", f"the test took more than {options.timeout_s:g} s")
            if not run.ended:
                return rollout
        canary_at = moment(self._clock.now_us())
        await self._versions.route(
            rollout.name, {rollout.stable: ALL - options.share, rollout.candidate: options.share}
        )
        return replace(rollout, state="canary", canary_at=canary_at)

    async def _judge(self, rollout: Rollout, version: str) -> Rollout:
        """Promote or roll back the canary, once its first `min_runs` runs allow a decision or time has run out.

        These are the first runs to start. Using the first to finish would be biased if failures are faster or slower
        than successes.
        """
        options = rollout.options
        states = [run.state for run in await self._canary_runs(rollout, version)][: options.min_runs]
        succeeded = states.count(RunState.SUCCEEDED.word)
        failed = states.count(RunState.FAILED.word)
        state: RolloutState = "rolled_back"
        if failed / options.min_runs > options.max_error_rate:
            reason = (
                f"{failed} of its first {options.min_runs} runs failed, more than {options.max_error_rate * 100:g} %"
            )
        elif succeeded + failed == options.min_runs:
            state = "promoted"
            reason = f"{succeeded} of its first {options.min_runs} runs succeeded"
        elif self._overdue(rollout):
            reason = f"only {succeeded + failed} of {options.min_runs} runs finished within {options.timeout_s:g} s"
        else:
            return replace(rollout, succeeded=succeeded, failed=failed)
        # Someone may have changed the route while the runs were counted. Do not overwrite that change.
        if (await self._versions.published(rollout.name)).route.keys() != {rollout.stable, rollout.candidate}:
            return rollout
        await self._versions.route(rollout.name, {rollout.candidate if state == "promoted" else rollout.stable: ALL})
        return self._ended(replace(rollout, succeeded=succeeded, failed=failed), state, reason)

    async def _canary_runs(self, rollout: Rollout, version: str) -> list[RunView]:
        """Return the candidate's runs since the canary began, oldest first, without cancelled ones."""
        runs: list[RunView] = []
        before = 0
        since = rollout.canary_at or rollout.started_at
        while True:
            page = await self._workflows.runs((), before, _PAGE, workflow=rollout.name)
            runs += [run for run in page if run.version == version and run.created_at >= since]
            if len(page) < _PAGE or page[-1].created_at < since:
                return [run for run in reversed(runs) if run.state != RunState.CANCELLED.word]
            before = decode(page[-1].id, "run")

    def _overdue(self, rollout: Rollout) -> bool:
        return (moment(self._clock.now_us()) - rollout.started_at).total_seconds() > rollout.options.timeout_s

    def _ended(self, rollout: Rollout, state: RolloutState, reason: str) -> Rollout:
        return replace(rollout, state=state, reason=reason, ended_at=moment(self._clock.now_us()))

    async def _store(self, rollout: Rollout) -> None:
        await self._records.write([RecordChange(_COLLECTION, rollout.name, msgspec.json.encode(rollout))])


def _check_options(plan: WorkflowPlan, options: RolloutOptions) -> None:
    check_integer("share", options.share, 1, ALL - 1)
    check_integer("min_runs", options.min_runs, 1, 10_000)
    seconds("max_error_rate", options.max_error_rate, 0.0, 1.0, what="number")
    seconds("timeout_s", options.timeout_s, 0.001, 366 * 86_400.0)
    if options.test_input is not None:
        bind_input(plan.definition, options.test_input)


def _version_of(published: Published, number: int) -> str:
    return next(entry.version for entry in published.versions if entry.number == number)
