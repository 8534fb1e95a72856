"""The built-in handlers of the workflow steps `command` and `workflow`."""

import asyncio
import math
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple

from wsaios.config.secrets import secrets_in, without_secrets
from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.engines.invoke.call_log import add_warning
from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.execution import Execution
from wsaios.engines.invoke.verdicts import GiveUp, RetryAfter
from wsaios.engines.local.slot_release import CALL, releasing_slot
from wsaios.engines.program import Children, run_program
from wsaios.engines.program_output import ProgramOutput
from wsaios.kernel.errors import CallerError, NotRunning, RunFailed, UnknownRun, UnknownWorkflow
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.ports.engine import Attempt
from wsaios.kernel.ports.log import Log
from wsaios.kernel.ports.trace_context import continued
from wsaios.kernel.tasks.task import COMMAND_HANDLER, DEFAULT_TENANT, WORKFLOW_HANDLER
from wsaios.kernel.workflows.command_step import CLEAN_UP_S
from wsaios.kernel.workflows.run import STEP_BYTES, Published, Run
from wsaios.scheduler.runtime.lifecycle import Lifecycle
from wsaios.scheduler.service.workflows.runs import WorkflowService

MAX_COMMANDS: Final = 32
MAX_NESTING: Final = 10
_CLEAN_UP_POLL_S: Final = 0.5
_TIMEOUT_MARGIN_S: Final = 0.25
"""The wait for a program's children ends this long before the step's timeout, so that it does not fail the step."""
_CHILD_KILLED: Final = "a command left a process running, which was killed; let the command wait for its children"
_NOT_A_STEP: Final = "this handler runs only as a step of a workflow"


class ChildFailed(GiveUp):
    """Fails a step whose child run could not start or did not succeed."""

    kind = "ChildFailed"


class StepOrigin(NamedTuple):
    """The run of a `command` step, and the variables that its program gets in place of this process's."""

    run: int
    workflow: str
    variables: dict[str, str] | None


class CommandHandler:
    """Runs the programs of `command` steps. `origin_of` returns None for a task that is not a step."""

    def __init__(self, origin_of: Callable[[Attempt], Awaitable[StepOrigin | None]], log: Log) -> None:
        self._origin_of = origin_of
        self._log = log
        self._programs: dict[Execution, tuple[str, str, str]] = {}
        """The tenant, workflow and program of each running command."""

    async def command(
        self, argv: list[str], env: dict[str, str], cwd: str | None, stdin: str, context: Context, result_bytes: int = 0
    ) -> Any:
        """Run a program, and return ``{"exit_code", "stdout", "stderr", "truncated"}``.

        The standard output is kept whole if the result then has at most `result_bytes`.
        """
        began_s = time.monotonic()
        _, call = CALL.get() or (None, None)
        if call is None or (origin := await self._origin_of(call.attempts[0])) is None:
            return GiveUp(_NOT_A_STEP)
        inherited = origin.variables
        program = (context.tenant, origin.workflow, argv[0])
        if self._is_being_cancelled(program):
            return RetryAfter(_CLEAN_UP_POLL_S, f"a cancelled {argv[0]} of this workflow is still cleaning up")
        secrets = secrets_in(env) | secrets_in(inherited or {})
        output = ProgramOutput(call, secrets, min(result_bytes, STEP_BYTES))
        until_s = began_s + (call.work.timeout_s or math.inf) - _TIMEOUT_MARGIN_S
        children = Children(until_s, partial(self._warn_of_kill, call, origin, argv[0]))
        self._programs[call] = program
        try:
            finished = await run_program(
                argv,
                stdin=stdin.encode(),
                env=env,
                cwd=cwd,
                on_output=output.receive,
                clean_up_s=CLEAN_UP_S,
                inherited=inherited,
                children=children,
            )
        except (FileNotFoundError, NotADirectoryError, PermissionError, ValueError) as error:
            return GiveUp(f"cannot start {argv[0]!r}{f' in {cwd!r}' if cwd else ''}: {error}")
        finally:
            del self._programs[call]
            output.close()
        if finished.exit_code:
            redacted = finished._replace(stderr=without_secrets(finished.stderr, secrets))
            raise ChildProcessError(f"{argv[0]} {redacted.describe()}")
        return output.result(finished)

    def _warn_of_kill(self, call: Execution, origin: StepOrigin, program: str) -> None:
        add_warning(call, _CHILD_KILLED)
        self._log.warning(_CHILD_KILLED, run=encode(origin.run, "run"), workflow=origin.workflow, program=program)

    def _is_being_cancelled(self, program: tuple[str, str, str]) -> bool:
        """Return whether this program still runs for a cancelled task. Its run has ended, and may be retried."""
        return any(call.cancelled and not call.overdue and other == program for call, other in self._programs.items())


class StepHandlers:
    """Runs commands and child workflows. A task that is not a workflow step fails, however it was submitted.

    Args:
        check_quotas: Raises `QuotaExceeded` if a tenant has no room for a child at this depth, from 1.
    """

    def __init__(
        self,
        workflows: WorkflowService,
        lifecycle: Lifecycle,
        check_quotas: Callable[[str, int], Awaitable[None]],
        log: Log,
    ) -> None:
        self._lifecycle = lifecycle
        self._workflows = workflows
        self._check_quotas = check_quotas
        self._command = CommandHandler(self._origin_of, log).command
        self.variables: dict[int, Callable[[], dict[str, str]]] = {}
        """By run, a function that returns the variables that its programs get in place of this process's."""

    def by_name(self) -> dict[str, tuple[Callable[..., Any], dict[str, Any]]]:
        """Return each handler with its options."""
        return {COMMAND_HANDLER: (self._command, {"running": MAX_COMMANDS}), WORKFLOW_HANDLER: (self.workflow, {})}

    async def _origin_of(self, attempt: Attempt) -> StepOrigin | None:
        run = await self._workflows.run_of_task(attempt.task)
        return None if run is None else StepOrigin(run.id, run.name, await self._inherited_variables(run))

    async def _inherited_variables(self, run: Run) -> dict[str, str] | None:
        """Return the `variables` of a run, or of the nearest run above it that has any."""
        if self.variables:
            for run_id in (run.id, *await self._workflows.runs_above(run.id)):
                if run_id in self.variables:
                    return self.variables[run_id]()
        return None

    async def workflow(
        self, name: str, version: int | None, values: dict[str, Any], context: Context, earlier: Sequence[int] = ()
    ) -> Any:
        """Start a child run unless an earlier attempt did, and return its result.

        The child has the number of this task, so a second one cannot exist. The core cancels it when this task ends.
        `earlier` has the children that this step had before its run was retried. The new one keeps their work.
        """
        number = decode(context.task_id)
        try:
            child = await self._workflows.view(number)
        except UnknownRun:
            try:
                await self._start(number, name, version, values, earlier)
            except (CallerError, ChildFailed) as error:
                return ChildFailed(f"cannot start the workflow {name!r}: {error}")
        else:
            if child.tries and not child.ended:
                # The core has retried the child, perhaps for a request that an earlier scheduler accepted.
                with suppress(CallerError):  # its tasks wait for the missing handler, which is logged
                    await self._workflows.prepare_replay(number, latest=False)
        with releasing_slot():
            return await self._result(number)

    async def _result(self, number: int) -> Any:
        result = asyncio.ensure_future(self._workflows.result(number))
        stopping = asyncio.ensure_future(self._lifecycle.stopping.wait())
        try:
            await asyncio.wait((result, stopping), return_when=asyncio.FIRST_COMPLETED)
            return result.result() if result.done() else RetryAfter(0, "the scheduler is stopping")
        except RunFailed as error:
            return ChildFailed(str(error))
        except NotRunning as error:
            return RetryAfter(0, str(error))
        finally:
            result.cancel()
            stopping.cancel()

    async def _start(
        self, number: int, name: str, version: int | None, values: dict[str, Any], earlier: Sequence[int]
    ) -> None:
        parent = ancestor = await self._workflows.run_of_task(number)
        if parent is None:
            raise ChildFailed(_NOT_A_STEP)
        names = [name]
        while ancestor is not None:
            names.insert(0, ancestor.name)
            ancestor = await self._workflows.run_of_task(ancestor.id)
        if len(names) - 1 > MAX_NESTING:
            raise ChildFailed(f"child workflows are nested more than {MAX_NESTING} levels deep: {' → '.join(names)}")
        # A local run of the default tenant has no quota.
        if parent.tenant != DEFAULT_TENANT or ":" in parent.name:
            await self._check_quotas(parent.tenant, len(names) - 1)
        options = continued({"tenant": parent.tenant, "priority": parent.priority})
        plan = await self._plan(parent, name, version)
        await self._workflows.start(plan, values, options, child_of=number, earlier=earlier)

    async def _plan(self, parent: Run, name: str, version: int | None) -> WorkflowPlan:
        """Choose the child's definition. A tenant's workflow gets only what the tenant could start by name."""
        owner, colon, _ = parent.name.rpartition(":")
        known = await self._published(owner + colon, name)
        if owner and not known.reserved and await self._is_reserved(parent.name):
            # The owner's workflow has a name like a tenant's. It must not run what that tenant has published.
            owner = ""
            known = await self._workflows.versions.published(name)
        if version is None:
            return await self._workflows.versions.chosen(known.name, {})
        run_version = known.numbered(version)
        if run_version is None:
            raise UnknownWorkflow(name, f"it has no version {version}; the latest is {len(known.versions)}")
        if owner and not known.name.startswith(owner + colon) and version not in known.route:
            raise UnknownWorkflow(name, f"version {version} of this shared workflow gets no new runs")
        return await self._workflows.plan(run_version.version)

    async def _is_reserved(self, name: str) -> bool:
        try:
            return (await self._workflows.versions.published(name)).reserved
        except UnknownWorkflow:
            return False

    async def _published(self, prefix: str, name: str) -> Published:
        try:
            return await self._workflows.versions.published(prefix + name)
        except UnknownWorkflow:
            return await self._workflows.versions.published(name)
