"""Clients: the scheduler's verbs from another process."""

import asyncio
import os
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Iterable, Iterator, Mapping
from contextlib import aclosing
from itertools import count
from types import TracebackType
from typing import Any, Final, Self, cast

import msgspec

from wsaios.api import requests
from wsaios.bootstrap.ledgers import ledger_url
from wsaios.kernel.errors import InvalidInput, NotPossible
from wsaios.kernel.ids import encode
from wsaios.kernel.views import UNOWNED, Why
from wsaios.planning.calls import TaskBuilder
from wsaios.planning.calls import name as checked_name
from wsaios.scheduler.service.timeouts import in_time
from wsaios.sdk.definitions import Definition, name_in, plan_from
from wsaios.sdk.handles import Batch, Run, Task, ranges_of, task_number
from wsaios.sdk.identifiers import Handle, Rows
from wsaios.sdk.operations import Operations
from wsaios.sdk.remote.blocking import Blocking, BlockingBatch, BlockingRun, BlockingTask, BlockingTriggers, blocking
from wsaios.sdk.remote.encoding import chunked, chunked_async, plain
from wsaios.sdk.remote.owner_lookup import live_owner
from wsaios.sdk.triggers import Triggers
from wsaios.transport.connect import OpenUpload, Transport, line_of, open_upload
from wsaios.transport.retry import RETRY_S
from wsaios.transport.unix.frames import MAX_FRAME_BYTES

_MARGIN_BYTES: Final = 1 << 16


class AsyncClient(Operations):
    """A scheduler's ledger from another process: submit, wait, inspect, act.

    While an owner lives it is asked over its socket; otherwise reads look into the ledger, and writes hold it for one
    commit. Use it as ``async with AsyncClient("sqlite:///work.db") as client:`` or close it with `aclose`. One client
    serves any number of tasks of one event loop; in a process that was forked it has a connection of its own.
    """

    def __init__(self, ledger: str | None = None, *, retry_s: float = RETRY_S) -> None:
        """`ledger` as for `Scheduler`; `retry_s` is how long a question waits for an owner that went away to come back.

        Raises:
            InvalidInput: the address names no ledger that another process can reach.
        """
        self.url = ledger_url(ledger)
        self._retry_s = retry_s
        self._lines = {os.getpid(): line_of(self.url, retry_s)}
        self._loops: dict[int, asyncio.AbstractEventLoop] = {}
        self._tokens = count(1)
        self._calls = TaskBuilder(MAX_FRAME_BYTES - _MARGIN_BYTES)
        self.triggers = Triggers(self.asked)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.aclose()

    @property
    def _line(self) -> Transport:
        process, loop = os.getpid(), asyncio.get_running_loop()
        if self._loops.setdefault(process, loop) is not loop:
            hint = "make one in each asyncio.run(…), or use wsaios.Client, which serves every thread"
            raise NotPossible("use", "this client", "in use on another event loop", hint)
        return self._line_of(process)

    def _line_of(self, process: int) -> Transport:
        # Two processes on one connection, or under one name, would get each other's answers. The line of the process
        # that forked this one is kept as it is: to end it here would disturb it there.
        found = self._lines.get(process)
        return found if found is not None else self._lines.setdefault(process, line_of(self.url, self._retry_s))

    def _expect_owner(self) -> None:
        """Whoever waits, waits on when no scheduler lives: one will come. Only for ledgers on a server."""
        line: Any = self._line_of(os.getpid())
        line.expects_owner = True

    async def aclose(self) -> None:
        """End the connection; what was submitted stays."""
        process = os.getpid()
        loop = self._loops.get(process)
        if loop is not None and loop.is_closed():
            # What was open ended with that loop, as far as it can.
            self._lines[process] = line_of(self.url, self._retry_s)
            del self._loops[process]
        await self._line.close()
        self._loops.pop(process, None)

    async def submit(self, handler: str, arguments: Mapping[str, object] | None = None, /, **options: Any) -> Task:
        """Accept one task; it is durable when this returns. Options are those of `Scheduler.submit`.

        A connection that breaks before the answer does not double it: the same submission is sent again.

        Raises:
            InvalidInput, UnknownLane, IdempotencyConflict: nothing was accepted.
            QueueFull: says when to try again.
            Unacknowledged: no owner came back to say what became of it.
            LedgerOwned: a scheduler works on this ledger that lets no clients in.
        """
        data = self._calls.encode(arguments, None, keyed="idempotency_key" in options)
        question = requests.SubmitOne(checked_name("handler", handler), data, plain(options), self._token())
        return Task(self, await self._line.ask(question))

    async def submit_many(
        self, handler: str, rows: Rows, /, *, keep: bool = False, name: str | None = None, **options: Any
    ) -> Batch:
        """Accept a batch of any length from any iterable, as `Scheduler.submit_many`.

        While no owner lives rows are gathered in a temporary file first, so that the ledger is held only to write them.

        Raises:
            InvalidInput: names the row (from 1); nothing was accepted.
            Interrupted: the owner went away meanwhile; nothing was accepted.
            Unacknowledged: no owner came back to say what became of it.
        """
        if not isinstance(rows, Iterable | AsyncIterable):
            raise InvalidInput("rows", f"must be an iterable of mappings, not {type(rows).__name__}")
        outgoing = await self.outgoing(handler, keep=keep, name=name, options=options)
        try:
            if isinstance(rows, AsyncIterable):
                async for chunk in chunked_async(rows, self.encoded):
                    await outgoing.add(chunk)
            else:
                for chunk in chunked(rows, self.encoded):
                    await outgoing.add(chunk)
            return Batch(self, await outgoing.seal())
        except BaseException:
            await outgoing.abort()
            raise

    async def outgoing(self, handler: str, *, keep: bool, name: str | None, options: Mapping[str, Any]) -> OpenUpload:
        """A batch that is open for rows."""
        meta = {"name": name} if name else {}
        called = checked_name("handler", handler)
        opening = requests.BatchOpen(called, plain(options), keep, meta, f"client:{self._token()}")
        return await open_upload(self._line, opening)

    def encoded(self, row: Mapping[str, object]) -> bytes:
        """A row as it is sent."""
        return self._calls.encode(row, None)

    async def as_completed(self, tasks: Batch | Iterable[Task]) -> AsyncIterator[Task]:
        """Every one of them as it ends, whatever its end, each once; those that have ended before come first.

        Raises:
            NoOwner: no scheduler lives, and not all have ended.
        """
        async with aclosing(self.pages(tasks)) as pages:
            async for page in pages:
                for task in page:
                    yield task

    async def pages(self, tasks: Batch | Iterable[Task]) -> AsyncGenerator[list[Task], None]:
        """The same, several at a time."""
        async with aclosing(self._line.follow(ranges_of(tasks))) as pages:
            async for page in pages:
                yield [Task(self, number) for number, _ in page]

    async def result(self, task_id: str | Handle, *, timeout_s: float | None = None) -> Any:
        """The result of a task, waiting for it; with a timeout it also waits for an owner that is not there yet.

        Raises:
            TaskFailed: it ended otherwise; says how.
            TimeoutError: not in time; the task goes on.
            UnknownTask: there is none.
            NoOwner: it has not ended, no scheduler lives, and no timeout was given.
        """
        data: bytes = await self._wait(requests.ResultOf(task_number(task_id)), timeout_s)
        return msgspec.json.decode(data)

    async def run_workflow(
        self,
        definition: Definition,
        /,
        *,
        input: Mapping[str, object] | None = None,  # noqa: A002  # the name that it has in a definition
        **options: Any,
    ) -> Run:
        """Begin a run, as `Scheduler.run_workflow`; handlers are those of the scheduler."""
        called = name_in(definition)
        content = b"" if called else (await plan_from(definition)).content
        values = self._calls.encode(input, None, keyed="idempotency_key" in options)
        question = requests.RunStart(content, values, plain(options), self._token(), name=called)
        return Run(self, await self._line.ask(question))

    async def publish(self, definition: Definition, /, *, note: str = "", who: str = "") -> int:
        """Have new runs by the name of a workflow get this definition, as `Scheduler.publish`."""
        plan = await plan_from(definition)
        return await self._line.ask(requests.PublishOn(plan.content, note, who))

    async def asked(self, question: requests.Request[requests.A], /) -> requests.A:
        """Send a request unchanged and return its answer. Prefer the named methods."""
        return await self._line.ask(question)

    async def _send(self, request: requests.Request[requests.A], /) -> requests.A:
        if isinstance(request, requests.Flush):
            await self._line.flush()
            return cast("requests.A", None)
        if request.deduplicated:
            request = msgspec.structs.replace(request, token=self._token())
        answer = await self._line.ask(request)
        return cast("requests.A", self._with_silent_owner(answer)) if isinstance(answer, Why) else answer

    def _with_silent_owner(self, why: Why) -> Why:
        """Correct an explanation that says there is no owner, if there is one that did not answer."""
        holder = live_owner(self.url) if UNOWNED in why.detail else None
        if holder is None:
            return why
        owned = f"{holder.described()} owns this ledger, and gave no answer"
        return msgspec.structs.replace(why, detail=why.detail.replace(UNOWNED, owned))

    async def _wait(self, request: requests.TimedWait, timeout_s: float | None, /) -> Any:
        line: Transport = self._line
        waiting: requests.Request[Any] = request
        if timeout_s is None:
            return await line.ask(waiting)

        async def last_check() -> Any:
            return await line.ask(waiting) if await self._finished(request) else None

        return await in_time(timeout_s, lambda: line.ask(waiting, patient=True), last_check, _subject(request))

    async def _finished(self, request: requests.TimedWait) -> bool:
        """Return whether the work that the request waits for has finished."""
        if isinstance(request, requests.ResultOf):
            return (await self._line.ask(requests.StatusOf(request.task))).ended_at is not None
        if isinstance(request, requests.BatchEnd):
            return (await self._line.ask(requests.BatchStatusOf(request.batch))).finished
        return (await self._line.ask(requests.RunStatus(request.run))).ended

    def _token(self) -> str:
        return f"{self._line.session}-{next(self._tokens)}"


def _subject(request: requests.TimedWait) -> str:
    """Return the id of the work that a request waits for."""
    if isinstance(request, requests.ResultOf):
        return encode(request.task)
    return encode(request.batch, "batch") if isinstance(request, requests.BatchEnd) else encode(request.run, "run")


class Client(Blocking[AsyncClient]):
    """An `AsyncClient` for programs without an event loop: the same verbs, each returns when it is done.

    Use it as ``with Client("sqlite:///work.db") as client:`` or end it with `close`. Threads may share one, and so may
    processes that are forked.
    """

    def __init__(self, ledger: str | None = None, *, retry_s: float = RETRY_S) -> None:
        """As `AsyncClient`."""
        super().__init__(AsyncClient(ledger, retry_s=retry_s))
        self.triggers = BlockingTriggers(self._inner.triggers, self._home)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """End the connection and its thread; safe to call twice."""
        self._home.stop(self._inner.aclose)

    def submit(self, handler: str, arguments: Mapping[str, object] | None = None, /, **options: Any) -> BlockingTask:
        """As `AsyncClient.submit`."""
        return BlockingTask(self._wait(self._inner.submit(handler, arguments, **options)), self._home)

    def submit_many(
        self,
        handler: str,
        rows: Iterable[Mapping[str, object]],
        /,
        *,
        keep: bool = False,
        name: str | None = None,
        **options: Any,
    ) -> BlockingBatch:
        """As `AsyncClient.submit_many`; rows are read in the thread that calls."""
        inner = self._inner
        outgoing = self._wait(inner.outgoing(handler, keep=keep, name=name, options=options))
        try:
            for chunk in chunked(rows, inner.encoded):
                self._wait(outgoing.add(chunk))
            return BlockingBatch(Batch(inner, self._wait(outgoing.seal())), self._home)
        except BaseException:
            self._wait(outgoing.abort())
            raise

    def run_workflow(
        self,
        definition: Definition,
        /,
        *,
        input: Mapping[str, object] | None = None,  # noqa: A002  # the name that it has in a definition
        **options: Any,
    ) -> BlockingRun:
        """As `AsyncClient.run_workflow`."""
        return BlockingRun(self._wait(self._inner.run_workflow(definition, input=input, **options)), self._home)

    def as_completed(self, tasks: BlockingBatch | Iterable[BlockingTask]) -> Iterator[BlockingTask]:
        """As `AsyncClient.as_completed`."""
        inner = tasks.inner if isinstance(tasks, BlockingBatch) else [task.inner for task in tasks]
        for page in self._home.iterate(self._inner.pages(inner)):
            for task in page:
                yield BlockingTask(task, self._home)

    result = blocking(AsyncClient.result)
    status = blocking(AsyncClient.status)
    history = blocking(AsyncClient.history)
    why = blocking(AsyncClient.why)
    order_by = blocking(AsyncClient.order_by)
    publish = blocking(AsyncClient.publish)
    published = blocking(AsyncClient.published)
    route = blocking(AsyncClient.route)
    run_result = blocking(AsyncClient.run_result)
    run_end = blocking(AsyncClient.run_end)
    run_status = blocking(AsyncClient.run_status)
    run_steps = blocking(AsyncClient.run_steps)
    run_definition = blocking(AsyncClient.run_definition)
    runs = blocking(AsyncClient.runs)
    signal = blocking(AsyncClient.signal)
    retry = blocking(AsyncClient.retry)
    limit = blocking(AsyncClient.limit)
    batch_status = blocking(AsyncClient.batch_status)
    wait = blocking(AsyncClient.wait)
    cancel = blocking(AsyncClient.cancel)
    pause = blocking(AsyncClient.pause)
    resume = blocking(AsyncClient.resume)
    replay = blocking(AsyncClient.replay)
    batches = blocking(AsyncClient.batches)
    tasks = blocking(AsyncClient.tasks)
    overview = blocking(AsyncClient.overview)
    emit = blocking(AsyncClient.emit)
    flush = blocking(AsyncClient.flush)
