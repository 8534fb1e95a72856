"""The use cases of runs: begin one, wait for it, see where it stands, tell it what happened."""

import asyncio
import math
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from hashlib import blake2b
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.kernel.clock import Clock
from wsaios.kernel.codec.json_value import JsonValue, checked
from wsaios.kernel.errors import IdempotencyConflict, InvalidInput, LedgerUnavailable, RunFailed, UnknownRun
from wsaios.kernel.expression import Expressions
from wsaios.kernel.ids import encode
from wsaios.kernel.run import EARLY, WHOLE, BufferedEvent, NewRun, Run, RunState, StepRow, StepState
from wsaios.kernel.task import Failure, Outcome, Task
from wsaios.kernel.views import RunView, StepView
from wsaios.planning.callbacks import refuse_unsigned
from wsaios.planning.calls import name
from wsaios.planning.workflow.check import check_text
from wsaios.planning.workflow.inputs import bound, chosen
from wsaios.planning.workflow.plan import WorkflowPlan, plan_of
from wsaios.ports.events import Signal, StartRun
from wsaios.ports.ledger import ById, DefinitionOf, Reads, ResultsOf, RunsBefore, RunsById, StepsOf
from wsaios.scheduler.core.workflows.steps import NoLanguage
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.posting import post
from wsaios.scheduler.service.read_retry import patiently
from wsaios.scheduler.service.run_views import (
    run_view,
    step_view,
    with_event,
    with_wait_start,
)
from wsaios.scheduler.service.timeouts import in_time
from wsaios.scheduler.service.versions import VersionService

Read = Callable[..., Awaitable[Any]]
_PAGE: Final = 5000
_MOMENT_S: Final = 0.1
_FAR: Final = (1 << 63) - 1
_SORTED: Final = msgspec.json.Encoder(order="sorted")


class ClientToken(NamedTuple):
    """What a client called a submission, so that the same one, sent `again`, is the same task; empty: nothing."""

    token: str = ""
    again: bool = False


FROM_HERE: Final = ClientToken()


class WorkflowService:
    """Everything about runs; the verbs that tasks have too are those of the service."""

    def __init__(
        self,
        loop: Loop,
        reads: Reads,
        read: Read,
        clock: Clock,
        expressions: Expressions | None,
        *,
        signs_callbacks: bool,
    ) -> None:
        self._loop = loop
        self._reads = reads
        self._read = read
        self._post = partial(post, loop)
        self.versions = VersionService(reads, read, self._post, clock, self.plan, lambda plan: self.ready(plan))  # noqa: PLW0108  # it is set later
        self._language = expressions or NoLanguage()
        self._signs = signs_callbacks
        self.ready: Callable[[WorkflowPlan], None] = lambda _: None
        """Makes known whatever a plan calls, or raises; who runs work sets it."""

    async def start(
        self,
        plan: WorkflowPlan,
        given: Mapping[str, object] | None,
        options: Mapping[str, Any],
        sent: ClientToken = FROM_HERE,
    ) -> int:
        """Begin a run of a checked plan; it is durable when this returns its id.

        Raises:
            InvalidInput: an input is missing, not declared or of the wrong kind; or an option is.
            UnknownHandler: names all that the definition calls and nobody has.
            IdempotencyConflict: the key stands for another run.
        """
        values = bound(plan.definition, given)
        self.ready(plan)
        new = chosen(NewRun(plan, msgspec.json.encode(values).decode()), options)
        refuse_unsigned(new.callback, signs=self._signs)
        if new.idempotency_key:
            asked = plan.version.encode() + b"\0" + _SORTED.encode(values)
            if new.callback:
                asked += b"\0" + new.callback.encode()
            new.digest = blake2b(asked, digest_size=16).hexdigest()
        size = len(new.input) + len(plan.content)
        return int(await self._post(lambda token: StartRun(token, new, sent.token, again=sent.again), 1, size))

    async def start_named(
        self, called: str, given: Mapping[str, object] | None, options: Mapping[str, Any], sent: ClientToken = FROM_HERE
    ) -> int:
        """Begin a run of whatever version new runs of a name get. Raises as `start`, and UnknownWorkflow."""

        async def start() -> int:
            plan = await self.versions.chosen(called, options, sent.token if sent.again else "")
            return await self.start(plan, given, options, sent)

        # The same call may have begun a run just before new ones got another version: then that is found now.
        with suppress(IdempotencyConflict):
            return await start()
        return await start()

    async def ready_again(self, number: int) -> None:
        """Make known whatever a run calls that is tried once more.

        Raises:
            UnknownRun, UnknownHandler: it cannot be.
        """
        run = await self._run(number)
        self.ready(await self.plan(run.version))

    def check(self, content: bytes) -> WorkflowPlan:
        """The plan of a definition that came from elsewhere, checked anew; may take seconds for a very large one.

        Raises:
            InvalidDefinition: all that is wrong with it.
        """
        return check_text(content, source="definition", form="json", language=self._language)

    async def signal(
        self, event: str, data: object = None, *, run: int = 0, step: str = "", sent: ClientToken = FROM_HERE
    ) -> int:
        """Tell an event to the steps that wait for it, or to one of a `run`; returns how many took it.

        For a run that is 1, or 0 where it is kept, durably, for the first step that will wait for it.

        Raises:
            InvalidInput: `data` is no JSON, a name is none, or the run has no such step.
            UnknownRun, NotPossible: no such run, or nothing of it will ever take that, or too much is kept for it.
        """
        for field, value in (("event", event), ("step", step)):
            # One of them is enough, and says which step it is for.
            if value or not (event or step):
                name(field, value)
        text = msgspec.json.encode(checked(data, "data")).decode()
        return int(await self._post(lambda token: Signal(token, event, text, run, step, *sent)))

    async def ended(self, number: int, timeout_s: float | None = None) -> RunView:
        """Where a run stands once it has ended, waiting for that.

        Raises:
            TimeoutError: not in time; the run goes on.
            UnknownRun: there is none.
        """

        async def wait() -> RunView:
            while (found := await self._end_of(number)) is None:
                pass
            return found

        async def look() -> RunView | None:
            view = await self.view(number)
            return view if view.ended else None

        return await in_time(timeout_s, wait, look, encode(number, "run"))

    async def result(self, number: int, timeout_s: float | None = None) -> JsonValue:
        """What a run gives back, waiting for its end: its `output`, else the results of its last steps by their ids.

        Raises:
            RunFailed: it did not succeed; says which step, and why.
        """
        began_s = time.monotonic()
        view = await self.ended(number, timeout_s)
        if view.state != RunState.SUCCEEDED.word:
            failure = view.failure or Failure("", "")
            raise RunFailed(view.id, view.state, failure.kind, failure.message)
        until_s = math.inf if timeout_s is None else began_s + timeout_s
        return await patiently(self._loop, self._output, number, until_s=until_s)

    async def _output(self, number: int) -> JsonValue:
        run = await self._run(number)
        if run.output is not None:
            said: JsonValue = msgspec.json.decode(run.output)
            return said
        plan = await self.plan(run.version)
        wanted = set(plan.ends)
        rows = [row async for row in self._rows(number) if row.number in wanted]
        return {plan.steps[end].id: value for end, value in (await self._values(plan, rows)).items()}

    async def view(self, number: int) -> RunView:
        """Where a run stands.

        Raises:
            UnknownRun: there is none.
        """
        return run_view(await self._run(number))

    async def runs(self, states: Sequence[str], before: int, limit: int) -> list[RunView]:
        """Runs in one of the states (none: any), latest first, those before an id (0: all).

        Raises:
            InvalidInput: no state has that name.
        """
        known = {state.word: int(state) for state in RunState}
        for word in states:
            if word not in known:
                raise InvalidInput("states", f"no state of a run is called {word!r}; there are {', '.join(known)}")
        asked = RunsBefore(before or _FAR, tuple(known[word] for word in states), limit)
        return [run_view(run) for run in (await self._read(self._reads.asked, asked)).runs]

    async def steps(self, number: int) -> list[StepView]:
        """All steps of a run in the order of the plan.

        Raises:
            UnknownRun: there is none.
        """
        run = await self._run(number)
        plan = await self.plan(run.version)
        rows: dict[int, list[StepRow]] = {}
        async for row in self._rows(number):
            rows.setdefault(row.number, []).append(row)
        tasks = await self._tasks([row.task for each in rows.values() for row in each if row.task])
        over = RunState(run.state).ended
        early = [msgspec.json.decode(row.data or "", type=BufferedEvent) for row in rows.get(EARLY, ())]
        kept = Counter((each.step, "" if each.step else each.event) for each in early)
        views: dict[str, StepView] = {}
        for at in plan.order:
            step = plan.steps[at]
            view = with_wait_start(step, step_view(step, rows.get(at, []), tasks, over=over), views, run)
            views[step.id] = with_event(step, view, kept)
        return list(views.values())

    async def plan(self, version: str) -> WorkflowPlan:
        """The plan of a version that some run has.

        Raises:
            InvalidInput: there is none, or none that can be read.
        """
        found = (await self._read(self._reads.asked, DefinitionOf(version))).definitions
        if not found:
            raise InvalidInput("version", f"this ledger has no definition of version {version}")
        try:
            return await asyncio.to_thread(plan_of, found[0].content)
        except (msgspec.MsgspecError, LookupError, ValueError) as error:
            reason = f"the definition of version {version} cannot be read: {type(error).__name__}: {error}"
            raise InvalidInput("version", reason) from error

    async def _run(self, number: int) -> Run:
        found = (await self._read(self._reads.asked, RunsById((number,)))).runs
        if not found:
            raise UnknownRun(encode(number, "run"))
        run: Run = found[0]
        return run

    async def _end_of(self, number: int) -> RunView | None:
        watch = self._loop.watch
        future = watch.batch(number)
        try:
            if not self._loop.rebuilding():
                try:
                    view = await self.view(number)
                except LedgerUnavailable:
                    # It cannot be read, and its owner has not given up.
                    if not self._loop.running():
                        raise
                    await asyncio.wait((future,), timeout=_MOMENT_S)
                    return None
                if view.ended:
                    return view
            if not future.done() and not self._loop.running():
                raise self._loop.not_running()
            run = await future
            return run_view(run) if isinstance(run, Run) else None
        finally:
            watch.drop_batch(number, future)

    async def _rows(self, number: int) -> AsyncIterator[StepRow]:
        place = (-1, WHOLE)
        while True:
            page = (await self._read(self._reads.asked, StepsOf(number, *place, _PAGE))).steps
            for row in page:
                yield row
            if len(page) < _PAGE:
                return
            place = (page[-1].number, page[-1].item)

    async def _tasks(self, ids: list[int]) -> dict[int, Task | Outcome]:
        found: dict[int, Task | Outcome] = {}
        for place in range(0, len(ids), _PAGE):
            answer = await self._read(self._reads.asked, ById(tuple(ids[place : place + _PAGE])))
            found.update((row.id, row) for row in (*answer.tasks, *answer.outcomes))
        return found

    async def _values(self, plan: WorkflowPlan, rows: list[StepRow]) -> dict[int, JsonValue]:
        """The results of the last steps, by number."""
        ids = [row.task for row in rows if row.task]
        told: dict[int, bytes] = {}
        for place in range(0, len(ids), _PAGE):
            answer = await self._read(self._reads.asked, ResultsOf(tuple(ids[place : place + _PAGE])))
            told.update((each.id, each.data) for each in answer.results)
        values: dict[int, Any] = dict.fromkeys(plan.ends)
        for row in rows:
            if row.item != WHOLE:
                values[row.number][row.item] = msgspec.json.decode(told.get(row.task, b"null"))
            elif row.state == StepState.LIST:
                values[row.number] = [None] * len(msgspec.json.decode(row.data or "{}")["items"])
            elif row.task:
                values[row.number] = msgspec.json.decode(told.get(row.task, b"null"))
            elif row.state == StepState.SUCCEEDED:
                values[row.number] = msgspec.json.decode(row.data or "null")
        return values
