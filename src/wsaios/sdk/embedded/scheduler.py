"""The embedded scheduler: one process, one ledger, handlers as functions."""

import asyncio
import time
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeVar, cast

import msgspec

from wsaios.api.dispatcher import Dispatcher
from wsaios.api.requests import A, Request, TimedWait, TriggerAct
from wsaios.bootstrap.handlers import check_lane, check_preemptible, check_replaced, spec_of
from wsaios.bootstrap.http_handler import HttpHandler
from wsaios.bootstrap.lanes import CALLBACK_LANE
from wsaios.bootstrap.ledgers import ledger_url
from wsaios.bootstrap.settings import GRACE_S, Settings, allows_private
from wsaios.bootstrap.wiring import Wiring
from wsaios.components.goals import GoalQueue
from wsaios.components.optimizer import ParamOptimizer
from wsaios.components.relations import RelationStore
from wsaios.components.rules import RuleEngine
from wsaios.components.state import StateStore
from wsaios.engines.callback import CALLED_BACK, Callback
from wsaios.engines.invoke.handlers import Handlers
from wsaios.engines.local.slot_release import standing_aside
from wsaios.kernel.errors import InvalidInput, NotPossible
from wsaios.kernel.ids import encode
from wsaios.kernel.limit import Limit
from wsaios.kernel.policy import AnyPolicy, FairShare
from wsaios.kernel.states import State
from wsaios.kernel.task import API_HANDLER, CALLBACK_HANDLER, MAX_BATCH_SIZE, HandlerSpec, LaneSpec
from wsaios.ledger.location import locate
from wsaios.planning.calls import ASKS, CALL_DEFAULTS, TRIES, retries, seconds, whole
from wsaios.planning.calls import name as text
from wsaios.planning.limits import limits_of, of_handler
from wsaios.planning.workflow.plan import WorkflowPlan
from wsaios.ports.events import Closed
from wsaios.scheduler.service.submit import Limits
from wsaios.sdk.definitions import (
    Definition,
    HandlerResolver,
    check_lanes,
    make_known,
    make_ready,
    name_in,
    plan_from,
    recall_handlers,
)
from wsaios.sdk.embedded.actions import Actions
from wsaios.sdk.embedded.folder_watcher import FolderWatcher, WatchedFile
from wsaios.sdk.embedded.lanes import lanes_of
from wsaios.sdk.embedded.lifecycle import STARTED, LifecycleMixin
from wsaios.sdk.embedded.loop_binding import LoopBinding, LoopBoundProxy, at_home, fetched
from wsaios.sdk.embedded.ownership import Ownership
from wsaios.sdk.embedded.standby import Standby, or_handed_in, or_heard_of
from wsaios.sdk.embedded.startup import Startup, no_second_start
from wsaios.sdk.embedded.triggers import TriggerDeclarations
from wsaios.sdk.handles import Batch, Run, Task, ranges_of, task_number
from wsaios.sdk.identifiers import Handle, Rows
from wsaios.sdk.operations import Operations
from wsaios.sdk.triggers import Declarations, Triggers
from wsaios.sdk.workflows import check_arguments

F = TypeVar("F", bound=Callable[..., Any])
_MOMENT_S: Final = 1.0
"""A call that goes on for longer after a task of its own asked for a stop or a drain is taken to wait for that."""
_HANDLER_OPTIONS: Final = (*TRIES, *ASKS, *CALL_DEFAULTS, "preemptible", "running", "rates", "learn")


class Scheduler(LifecycleMixin, TriggerDeclarations, Operations):
    """Accepts work durably, runs it here, never loses it.

    Use it as ``async with Scheduler("sqlite:///work.db") as scheduler:`` or with `start` and `stop`. One
    scheduler owns a ledger; other processes reach it through `wsaios.Client`.
    """

    def __init__(
        self,
        ledger: str | None = None,
        *,
        lanes: Mapping[str, int | LaneSpec] | None = None,
        limits: Limits | Iterable[Limit] | None = None,
        grace_s: float = GRACE_S,
        policy: str | AnyPolicy | None = None,
        fair_share: bool | FairShare | None = None,
        settings: Settings | None = None,
    ) -> None:
        """`ledger` like ``sqlite:///work.db``.

        Without it WSAIOS_LEDGER, else ``sqlite:///wsaios.db`` in the working folder.

        `lanes` sets slots by name, or adds lanes; `grace_s` is how long `stop` waits for what runs. `policy`, such as
        ``"deadline"``, and `fair_share` between tenants say what starts next; None: as before. `limits` is a list of
        `Limit` for lanes, handlers, tenants and keys (those of other names stay as the ledger has them), or `Limits`
        for what may wait for its commit.

        Raises:
            InvalidInput: names the setting.
        """
        super().__init__()
        self.url = ledger_url(ledger)
        beside = [lanes, limits, policy, fair_share]
        if settings is not None and (grace_s != GRACE_S or any(each is not None for each in beside)):
            raise InvalidInput("settings", "give everything but the ledger inside of it, not beside it")
        chosen = settings or Settings(
            lanes=lanes_of(lanes or {}),
            limits=limits if isinstance(limits, Limits) else Limits(),
            bounds=() if limits is None or isinstance(limits, Limits) else tuple(limits_of(limits)),
            grace_s=seconds("grace_s", grace_s),
            policy=policy,
            fair_share=fair_share,
        )
        self._handlers = Handlers()
        self._specs: dict[str, HandlerSpec] = {}
        self._parts = Wiring(self.url, chosen, self._handlers, self._specs)
        self._service = self._parts.service
        self._dispatcher = Dispatcher(self._service)
        self._declarations = Declarations(self._service.triggers.declare, self._declaration_failed)
        self.triggers = Triggers(self._send_to_triggers)
        self._stands_by = chosen.serves and locate(self.url).remote
        self._started = False
        self._stopping: asyncio.Future[None] | None = None
        self.home = LoopBinding()
        self.standby: Standby | None = None
        self._counting: set[str] = set()
        self._stats = {"ok": 0, "fail": 0}
        self._api = HttpHandler(allow_private=allows_private(chosen))
        self.add_handler(API_HANDLER, self._api)
        self.count(API_HANDLER)
        self._callback = Callback(self._parts.callback_keys, allow_private=allows_private(chosen))
        if self._parts.callback_keys:
            self.add_handler(CALLBACK_HANDLER, self._callback, lane=CALLBACK_LANE, **CALLED_BACK)
        self._service.workflows.ready = self._ready
        self._service.triggers.importing = lambda name: make_known(self, self._specs, (name,))
        recall = partial(recall_handlers, self, self._specs, self._service.workflows, self._parts.log)
        self._recalls = HandlerResolver(recall)
        self._starts = Startup(self._parts.lifecycle)
        self._ownership = Ownership(self.url, self._parts, self._recalls, self._declarations)
        self._folders = FolderWatcher(self, self._parts.log)
        self._parts.loop.watch.begun = self._recalls.begun
        components = self._parts.components
        self.goals: GoalQueue = cast("Any", LoopBoundProxy(self.home, components.goals))
        self.state: StateStore = cast("Any", LoopBoundProxy(self.home, components.state))
        self.relations: RelationStore = cast("Any", LoopBoundProxy(self.home, components.relations))
        self.rules: RuleEngine = cast("Any", LoopBoundProxy(self.home, components.rules))
        self.optimizer: ParamOptimizer = cast("Any", LoopBoundProxy(self.home, components.optimizer))
        self.executor = Actions(self)

    def handler(
        self,
        name: str | None = None,
        *,
        lane: str | None = None,
        batch_size: int | None = None,
        max_wait_s: float = 0.01,
        **options: Any,
    ) -> Callable[[F], F]:
        """Register the decorated function; coroutines run on the loop, plain functions in threads.

        With ``lane="process"`` a plain function runs in a worker process, which imports it by its name.

        With `batch_size` it is batched: it takes a list of argument dicts, at most that many, and returns one result
        for each; an
        under-filled batch waits at most `max_wait_s` from its oldest row. `options` are defaults of its tasks:
        max_attempts, timeout_s, backoff_initial_s, backoff_factor, backoff_max_s, delivery, concurrency_limit,
        priority, delay_s, concurrency_key; `resources` that a call holds and `costs` that a task takes of
        rates, by unit. `running` is how many of its tasks run at a time, `rates` how much starts in a time, as
        ``{"requests": "60/m"}``; with `learn` True (or `Learn`) how many run is found out from what is refused. With
        ``preemptible=True`` a call must give its slot to better work of a higher class: a coroutine at its next
        `Context.checkpoint`, a process is ended and its task runs again.

        Raises:
            InvalidInput: names the option, or says why the function cannot be a handler.
        """
        if callable(name):
            raise InvalidInput("handler", "needs brackets: write @scheduler.handler() above the function")

        def register(function: F) -> F:
            called = name or str(getattr(function, "__name__", type(function).__name__))
            self.add_handler(called, function, lane=lane, batch_size=batch_size, max_wait_s=max_wait_s, **options)
            return function

        return register

    def add_handler(
        self,
        name: str,
        function: Callable[..., Any],
        *,
        lane: str | None = None,
        batch_size: int | None = None,
        max_wait_s: float = 0.01,
        **options: Any,
    ) -> None:
        """The same as `handler`, for a function that is there already."""
        if batch_size is not None:
            whole("batch_size", batch_size, 1, MAX_BATCH_SIZE)
        preemptible = options.pop("preemptible", False)
        limit = of_handler(name, options.pop("running", None), options.pop("rates", None), options.pop("learn", None))
        unknown = set(options) - {*TRIES, *ASKS, *CALL_DEFAULTS}
        if unknown:
            raise InvalidInput(
                min(unknown), f"no such option of a handler; there are {', '.join(sorted(_HANDLER_OPTIONS))}"
            )
        seconds("max_wait_s", max_wait_s, 0.0, 3600.0)
        tries = retries({key: value for key, value in options.items() if key in (*TRIES, *ASKS)})
        calls = {key: value for key, value in options.items() if key in CALL_DEFAULTS and value is not None}
        self._service.submissions.check(calls)
        before = self._handlers.get(text("name", name))
        handler = self._handlers.add(name, function, lane=lane, batched=batch_size is not None)
        try:
            kind = check_lane(handler, self._parts.lanes)
            check_preemptible(preemptible, kind)
            check_replaced(before, handler, kind)
        except InvalidInput:
            self._handlers.put_back(name, before)
            raise
        spec = spec_of(handler, kind, batch_size or 1, max_wait_s, tries, calls)
        if preemptible or limit is not None:
            spec = msgspec.structs.replace(spec, preemptible=preemptible, limit=limit)
        self._specs[name] = spec
        if self._parts.loop.running():
            self._parts.know(spec)

    async def start(self) -> None:
        """Own the ledger, recover what a dead owner left, and begin.

        When another live scheduler owns a ledger on a server, this one stands by: it returns at once, its verbs go to
        that one, and it takes over when that one is gone (`on_standby` says which). So does one that was replaced
        because it stood still for longer than its lease.

        Raises:
            LedgerOwned: another live scheduler has a ledger in a file; names it. It may be tried again.
            Fenced, Exception: it was started and had to end by itself; why.
            LedgerTooNew, LedgerBroken, LedgerUnavailable: as they say.
            NotPossible: it was stopped or is about to be, or its event loop is closed.
        """
        self.home.check()
        await self._starts.run(self._start)

    async def stop(self) -> None:
        """Start nothing more, wait up to `grace_s` for what runs, put the rest back, release the ledger.

        It goes on to its end even when who awaits it is cancelled; a second call waits for the same end. Called from a
        handler of this scheduler it only begins, and that handler is waited for like any other. The same holds for a
        task that a handler began, unless the handler ends within a second (or half of `grace_s`).

        Raises:
            NotPossible: its event loop is closed; the ledger is released when this process ends.
        """
        if self._parts.engine.calling() is not None:
            self._stopped_from_within = True
            await self._stop_at_home(waits=False)
            if await self._in_a_call(min(_MOMENT_S, self._parts.settings.grace_s / 2)):
                return
        await self._stop_at_home(waits=True)

    async def _in_a_call(self, patience_s: float) -> bool:
        """Whether a call of a handler waits for the code that asks, as far as can be told in that time."""
        call = self._parts.engine.calling()
        if call is None:
            return False
        if call.task is not asyncio.current_task() and self.home.here():
            until_s = time.monotonic() + patience_s
            while not call.closed and time.monotonic() < until_s:  # noqa: ASYNC110  # too rare for a future in each call
                await asyncio.sleep(0.005)
        return not call.closed

    @at_home
    async def _stop_at_home(self, *, waits: bool) -> None:
        self._end_runs()
        await self._starts.then(self._stop_once, stops=True, waits=waits)

    async def _stop_once(self) -> None:
        if self._started:
            self._started = False
            self._stopping = asyncio.ensure_future(self._stop())
        if self._stopping is not None:
            await asyncio.shield(self._stopping)

    async def drain(self) -> None:
        """Start nothing more, and return when what runs here has ended; a `stop` after that interrupts nobody.

        Work is still taken in. Calls that await other tasks, which do not start any more, are not waited for. On
        standby it takes over no more.

        Raises:
            NotPossible: a handler of this scheduler asks, or a task that it began while it goes on for a second more:
                it would wait for its own end.
        """
        if await self._in_a_call(_MOMENT_S):
            hint = "call stop(), or set an event on which the program drains it"
            raise NotPossible("drain", "this scheduler", "running the handler that asks", hint)
        await self._drain_at_home()

    @at_home
    async def _drain_at_home(self) -> None:
        await self._starts.then(self._drain, stops=False)

    async def _drain(self) -> None:
        if self.standby is not None:
            self.standby.drained = True
        if self._started:
            await self._parts.lifecycle.drain()

    async def _start(self) -> None:
        if self._started:
            ended = self._parts.loop.ended
            if ended is not None and not self.on_standby:
                raise ended
            return
        if self._stopping is not None:
            raise no_second_start("stopped")
        self.home.settle()
        STARTED.add(self)
        self._parts.loop.watch.listen(self._count_closed, waits=False)
        lease_s = self._parts.settings.lease_s
        standby = Standby(self.url, self._ownership, self._parts.log, lease_s) if self._stands_by else None
        try:
            await (self._ownership.take() if standby is None else standby.begin())
        except BaseException:
            # It may be started on another event loop.
            self.home.leave()
            raise
        self.standby, self._started = standby, True

    def _ready(self, plan: WorkflowPlan) -> None:
        """Refuse a run that could not go on here, and make known what it calls."""
        check_lanes(plan, self._parts.lanes)
        make_ready(self, self._specs, plan)
        check_arguments(plan, self._specs.get)

    async def _over(self) -> BaseException:
        return await (self._ownership if self.standby is None else self.standby).over()

    async def _stop(self) -> None:
        # A takeover that has begun goes on to its end, and must start nothing.
        self._parts.lifecycle.drained = True
        if self.standby is not None:
            await self.standby.close()
        await self._folders.close()
        await self._recalls.close()
        await self._ownership.end()
        await self._api.close()
        await self._callback.close()
        self.home.leave()

    @property
    def on_standby(self) -> bool:
        """Whether another scheduler owns the ledger: verbs go to that one, and nothing runs here before it is gone."""
        return self.standby is not None and self.standby.waiting

    @at_home
    @or_handed_in
    async def submit(self, handler: str, arguments: Mapping[str, object] | None = None, /, **options: Any) -> Task:
        """Accept one task; it is durable when this returns.

        Options: priority (−100…100, larger first), delay_s or run_at, deadline, expires_at, max_attempts, timeout_s,
        backoff_initial_s, backoff_factor, backoff_max_s, delivery, lane, tenant, idempotency_key, depends_on,
        concurrency_key, concurrency_limit, traceparent, then (the handlers that its result goes through), callback (an
        address that is told of its end).

        Raises:
            InvalidInput, UnknownLane, IdempotencyConflict: nothing was accepted.
            QueueFull: says when to try again.
            Unacknowledged: nobody knows; repeat with the same idempotency_key.
        """
        return Task(self, await self._service.submissions.submit(handler, arguments, options))

    @at_home
    async def submit_each(self, calls: Sequence[tuple[str, Mapping[str, object]]]) -> list[str]:
        """Accept a task for each (handler, arguments): all or none; returns their ids."""
        if self.on_standby:
            raise NotPossible(
                "submit actions", "this scheduler", "on standby", "submit tasks, or wait until it owns the ledger"
            )
        return [encode(number) for number in await self._service.submissions.submit_each(calls)]

    @at_home
    @or_handed_in
    async def submit_many(
        self, handler: str, rows: Rows, /, *, keep: bool = False, name: str | None = None, **options: Any
    ) -> Batch:
        """Accept a batch of any length from any iterable: all rows, or none when one of them cannot be read or used.

        `keep` True: its rows are never pruned. `name` is for people. `callback` is told of the end of the batch, once.

        Raises:
            InvalidInput: names the row (from 1).
        """
        meta = {"name": name} if name else {}
        return Batch(self, await self._service.submissions.submit_many(handler, rows, options, keep=keep, meta=meta))

    async def as_completed(self, tasks: Batch | Iterable[Task]) -> AsyncIterator[Task]:
        """Every one of them as it ends, whatever its end, each once; those that have ended before come first."""
        loop = self.home.elsewhere()
        named = tasks if isinstance(tasks, Batch) else list(tasks)
        ends = self._ended_of(named)
        if self.standby is not None:
            ends = or_heard_of(self.standby, named, ends)
        async for number in ends if loop is None else fetched(ends, loop):
            yield Task(self, number)

    async def _ended_of(self, tasks: Batch | list[Task]) -> AsyncIterator[int]:
        ends = self._service.waits.ended_of(ranges_of(tasks))
        while True:
            with standing_aside():
                end = await anext(ends, None)
            if end is None:
                return
            yield end[0]

    @at_home
    @or_handed_in
    async def result(self, task_id: str | Handle, *, timeout_s: float | None = None) -> Any:
        """The result of a task, waiting for it; a coroutine handler that waits gives its slot away meanwhile.

        Raises:
            TaskFailed: it ended otherwise; says how.
            TimeoutError: not in time; the task goes on.
            UnknownTask: there is none.
        """
        with standing_aside():
            return await self._service.waits.result(task_number(task_id), timeout_s)

    @at_home
    @or_handed_in
    async def run_workflow(
        self,
        definition: Definition,
        /,
        *,
        input: Mapping[str, object] | None = None,  # noqa: A002  # the name that it has in a definition
        **options: Any,
    ) -> Run:
        """Begin a run of a workflow: a file, a `Workflow`, a dict, or a name that was published.

        It is durable when this returns.

        Options: priority (added to that of each step), tenant, idempotency_key, callback (as for `submit`).

        Raises:
            InvalidDefinition: all that is wrong with it.
            InvalidInput: an input is missing, not declared or of the wrong kind.
            UnknownHandler: names all that it calls and nobody has.
        """
        called, workflows = name_in(definition), self._service.workflows
        if called:
            return Run(self, await workflows.start_named(called, input, options))
        return Run(self, await workflows.start(await plan_from(definition), input, options))

    @at_home
    @or_handed_in
    async def publish(self, definition: Definition, /, *, note: str = "", who: str = "") -> int:
        """Have new runs by the name of a workflow get this definition; runs that began stay with theirs.

        Returns which version of that name it is, from 1; the same content published again keeps its number.

        Raises:
            UnknownHandler, InvalidInput: no run of it could begin; the version before it stays.
        """
        return await self._service.workflows.versions.publish(await plan_from(definition), note, who)

    @at_home
    async def watch_workflows(self, folder: str | Path) -> list[WatchedFile]:
        """Publish the definitions in a folder, each again when it changes, until `stop`; what became of each file now.

        A file that is broken, or gone, changes nothing: the last good version stays, and the log says so. What was
        published before is left as it stands, with its route.

        Raises:
            InputError: there is no such folder.
            MissingExtra: nothing that watches folders is installed.
        """
        return await self._folders.watch(folder)

    @at_home
    @or_handed_in
    async def _send(self, request: Request[A], /) -> A:
        return await self._dispatcher.ask(request)

    @at_home
    @or_handed_in
    async def _wait(self, request: TimedWait, timeout_s: float | None, /) -> Any:
        with standing_aside():
            return await self._dispatcher.wait(request, timeout_s)

    @at_home
    async def _send_to_triggers(self, request: Request[A], /) -> A:
        if isinstance(request, TriggerAct) and request.verb == "remove":
            self._declarations.discard(request.name)
        return await self._send(request)

    def _declaration_failed(self, name: str, error: BaseException) -> None:
        self._parts.log.error("a trigger could not be declared", trigger=name, reason=str(error))

    def count(self, name: str) -> None:
        """Count the tasks of this handler as actions."""
        self._counting.add(name)

    def counted(self) -> dict[str, int]:
        """``{"ok", "fail"}``: actions that ended since this process started."""
        return dict(self._stats)

    def _count_closed(self, closed: list[Closed]) -> None:
        for each in closed:
            if each.handler in self._counting:
                self._stats["ok" if each.outcome.state == State.SUCCEEDED else "fail"] += 1
