"""A worker process: takes jobs from a pipe, runs one after the other, and answers each before it begins the next."""

import faulthandler
import logging
import os
import select
import signal
import sys
import threading
import time
import traceback
from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NoReturn

import msgspec

from wsaios.engines.invoke.arguments import arguments_of
from wsaios.engines.invoke.batch_call import BatchCall
from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.execution import Execution
from wsaios.engines.invoke.handlers import Handler
from wsaios.engines.invoke.outcomes import failed, raised, returned, stopped
from wsaios.engines.local.forks import ForkGuard
from wsaios.engines.local.process.channel import GAP_S, CallContext, Channel
from wsaios.engines.local.process.forks import ForkCleanup, die_with
from wsaios.engines.local.process.functions import Functions
from wsaios.engines.local.process.loggers import DuplicateHandlers
from wsaios.engines.local.process.streams import ForwardingHandler, OutputTail
from wsaios.engines.local.process.tail import Tail
from wsaios.engines.local.process.wire import (
    TURN,
    CancelJob,
    FunctionRef,
    HandlerInfo,
    Imported,
    Job,
    JobFinished,
    JobStarted,
    PipeFrameReader,
    RowOutcome,
    WorkerConfig,
    WorkerReady,
    read_jobs,
    read_order,
)
from wsaios.kernel.codec.json_text import JsonWriter
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.task import Failure
from wsaios.ports.engine import Attempt, Ended, Verdict, Work
from wsaios.scheduler.runtime.fork_signals import keep

_READ: Final = 1 << 18
_EASY_TO_KILL: Final = "600"


class NullLane:
    """Stands for a lane where none is needed."""

    def begin(self, _: Execution) -> bool:
        """Nothing."""
        return False

    def cancel(self, run: Execution) -> None:
        """Nothing."""

    def recall(self, *, whole: bool) -> None:
        """Nothing."""

    async def checkpoint(self, run: Execution) -> None:
        """Nothing: what runs here is no coroutine."""

    def overdue(self, run: Execution) -> None:
        """Nothing."""


class Child:
    """Runs jobs in the main thread; another thread hears orders meanwhile."""

    def __init__(self, boot: WorkerConfig) -> None:
        self._boot = boot
        self._jobs, self._turns, self._orders, answers, tail = boot.pipes
        self._frames = PipeFrameReader()
        self._read: deque[Job] = deque()
        self._idle = select.poll()
        self._idle.register(self._jobs, select.POLLIN)
        self._idle.register(self._turns, select.POLLIN)
        wake, woken = os.pipe()
        os.set_blocking(woken, False)
        self._wake = wake
        self._channel = Channel(answers, woken)
        self._unforked = ForkGuard()
        self._tail = Tail(tail)
        self._kept = OutputTail(self._tail)
        self._twins = DuplicateHandlers()
        self._writer = JsonWriter(boot.max_result_bytes)
        self._functions = Functions()
        self._handlers: dict[int, HandlerInfo | Handler] = {}
        self._lock = threading.Lock()
        self._left = False
        self._begun = 0
        self._run: Execution | None = None
        self._unwanted: set[int] = set()
        self._done = 0
        self._statm = (
            os.open("/proc/self/statm", os.O_RDONLY) if boot.max_mib and Path("/proc/self/statm").exists() else -1
        )
        self._page = os.sysconf("SC_PAGESIZE")

    def serve(self) -> None:
        """Until the pipe of jobs is closed, or this worker has done enough."""
        self._twins.install(ForwardingHandler(self._channel.send, self._tail, self._twins))
        for name, level in self._boot.log_levels.items():
            logging.getLogger(name).setLevel(level)
        threading.Thread(target=self._listen, name="wsaios-orders", daemon=True).start()
        self._channel.send(WorkerReady())
        while (job := self._next()) is not None:
            if self._do(job):
                return

    def _next(self) -> Job | None:
        """Wait for a turn and take its job; those before it were taken back. None: the parent let go."""
        while True:
            try:
                turn = os.read(self._turns, TURN.size)
                break
            except BlockingIOError:
                # The parent may still be writing what it took back, and gives nothing more before that is read.
                if (self._jobs, select.POLLIN) in self._idle.poll():
                    self._take_in()
        while turn:
            while self._read:
                job = self._read.popleft()
                if TURN.pack(job.seq) == turn:
                    return job
            if not self._take_in():
                break
        return None

    def _take_in(self) -> bool:
        """Read jobs; False when none will come any more."""
        data = os.read(self._jobs, _READ)
        for frame in self._frames.feed(data):
            for job in read_jobs(frame):
                if job.introduces is not None:
                    self._handlers[job.introduces.number] = job.introduces
                self._read.append(job)
        return bool(data)

    def _do(self, job: Job) -> bool:
        """Whether this was the last one."""
        run = self._begin(job)
        if run is None:
            return False
        self._kept.begin()
        handler = self._handler(job)
        if handler is None:
            # What the module printed is no output of a call.
            self._kept.end()
            self._run = None
            self._channel.send(Imported(job.seq))
            return False
        began = time.perf_counter_ns()
        try:
            ended = self._called(run, handler)
        finally:
            self._channel.flush()
        output = self._kept.end()
        spent_us = (time.perf_counter_ns() - began) // 1000
        self._run = None
        self._done += 1
        tired = self._tired(ended)
        over = JobFinished(job.seq, spent_us, tired, [_end(end) for end in ended], output)
        try:
            self._channel.send(over)
        except Exception as error:  # noqa: BLE001  # whatever it is that no frame can carry, the call must have an end
            message = f"what the call answered could not be sent on: {type(error).__name__}: {error}"
            over.ends = [_end(end) for end in failed(run.attempts, "AnswerNotSent", message)]
            self._channel.send(over)
        return tired

    def _handler(self, job: Job) -> Handler | Failure | None:
        """That of the job; None: it had to be imported. What failed may be well at the next attempt and is not kept."""
        known = self._handlers[job.handler]
        if isinstance(known, Handler):
            if job.timeout_s is not None:
                self._channel.send(JobStarted(job.seq))
            return known
        self._twins.theirs = set(known.log_handlers)
        try:
            with self._unforked:
                function = self._functions.find(known.place)
        except BaseException as error:  # noqa: BLE001  # modules are code of the user; SystemExit too ends the attempt alone
            return _unloaded(known.place, error)
        self._twins.settle()
        self._handlers[job.handler] = Handler(
            known.name,
            function,
            "",
            coroutine=False,
            batched=known.batched,
            context=known.context,
            required=known.required,
            accepts=known.accepts,
        )
        return None

    def _begin(self, job: Job) -> Execution | None:
        """A run that counts as begun, its import included; None when the parent let go."""
        rows: list[Attempt] = [*job.rows]
        known = self._handlers[job.handler]
        work = Work(known.name, "", rows, job.timeout_s, job.at_most_once, metered=job.metered)
        keys = [(row.task, row.fence) for row in rows]
        run = Execution(work, rows, keys, known if isinstance(known, Handler) else _NOBODY, _UNMADE)
        with self._lock:
            if self._left:
                return None
            self._begun, self._run = job.seq, run
            run.cancelled = job.seq in self._unwanted
        return run

    def _called(self, run: Execution, handler: Handler | Failure) -> list[Ended]:
        if isinstance(handler, Failure):
            return [Ended(each.task, each.fence, Verdict.FAILED, failure=handler) for each in run.attempts]
        if run.cancelled:
            return stopped(run, run.attempts)
        run.handler = handler
        return self._batch(run) if handler.batched else self._single(run)

    def _single(self, run: Execution) -> list[Ended]:
        try:
            with self._unforked:
                value = run.handler.function(**self._arguments(run))
            return [returned(run.attempts[0], value, self._writer)]
        except BaseException as error:  # noqa: BLE001  # a handler may raise SystemExit; that ends its attempt, not the worker
            return raised(run.attempts, error)

    def _batch(self, run: Execution) -> list[Ended]:
        call = BatchCall(run, self._writer)
        while (ask := call.next()) is not None:
            part, rows = ask
            try:
                with self._unforked:
                    values = run.handler.function(rows, **self._context(run, part))
                call.returned(part, values)
            except BaseException as error:  # noqa: BLE001  # as above
                call.raised(part, error)
        return call.over()

    def _arguments(self, run: Execution) -> dict[str, Any]:
        name, found = run.handler.context, arguments_of(run.attempts[0], run.handler)
        if name is None:
            return found
        if name in found:
            raise InvalidInput("arguments", f"{name!r} is filled with the Context of the call; leave it out")
        return found | self._context(run, run.attempts)

    def _context(self, run: Execution, attempts: Sequence[Attempt]) -> dict[str, Context]:
        name = run.handler.context
        return {} if name is None else {name: CallContext(run, attempts, self._channel, self._tail, self._writer)}

    def _tired(self, ended: Iterable[Ended]) -> bool:
        boot = self._boot
        # It may still hold what it took, and would die as it reads the next job.
        if any(end.failure is not None and end.failure.kind == MemoryError.__name__ for end in ended):
            return True
        if boot.max_tasks and self._done >= boot.max_tasks:
            return True
        if self._statm < 0:
            return False
        pages = int(os.pread(self._statm, 128, 0).split()[1])
        return pages * self._page > boot.max_mib << 20

    def _listen(self) -> None:
        """Hear orders, and tell what waits to be told, until the parent lets go."""
        frames, control = PipeFrameReader(), self._orders
        both = select.poll()
        both.register(control, select.POLLIN)
        both.register(self._wake, select.POLLIN)
        while True:
            ready = [number for number, _ in both.poll()]
            if control in ready:
                data = os.read(control, 4096)
                if not data:
                    self._leave()
                for frame in frames.feed(data):
                    self._obey(read_order(frame))
            if self._wake in ready:
                time.sleep(GAP_S)
                os.read(self._wake, 4096)
                self._channel.flush()

    def _obey(self, order: CancelJob) -> None:
        with self._lock:
            self._unwanted.add(order.cancel)
            if order.cancel == self._begun and self._run is not None:
                self._run.cancelled = True

    def _leave(self) -> NoReturn:
        """The parent let go: an idle worker ends by itself, one at work gets a moment."""
        with self._lock:
            self._left = True
            if self._run is not None:
                self._run.cancelled = True
        time.sleep(self._boot.grace_s)
        os._exit(1)


def main(told: list[object], path: list[str]) -> None:
    """Be a worker that is set up so, and that looks for the modules of handlers in `path`."""
    boot = msgspec.convert(told, WorkerConfig)
    die_with(boot.parent)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        # A terminal or a service manager tells everyone; when workers end is for the scheduler to say. Not SIG_IGN,
        # which programs that a handler starts would inherit.
        before = signal.signal(number, lambda *_: None)
        keep(number, before)
    for descriptor in boot.pipes:
        os.set_inheritable(descriptor, False)  # noqa: FBT003  # it takes no names
    ForkCleanup(boot.pipes)
    _settle(boot)
    faulthandler.enable(all_threads=False)
    sys.path[:] = path
    try:
        Child(boot).serve()
    except BaseException:  # noqa: BLE001  # what a handler left behind may raise anything, such as by a timer
        _fail()


def _fail() -> NoReturn:
    """End now: a thread that a handler left behind would keep this process, and the scheduler would wait for it."""
    try:
        traceback.print_exc()
        sys.stdout.flush()
    finally:
        os._exit(1)


def _settle(boot: WorkerConfig) -> None:
    if boot.nice:
        os.nice(boot.nice)
    if boot.cpus:
        os.sched_setaffinity(0, boot.cpus)
    # When memory runs out, a worker should go before the scheduler.
    with suppress(OSError):
        Path("/proc/self/oom_score_adj").write_text(_EASY_TO_KILL, "ascii")


def _unloaded(place: FunctionRef, error: BaseException) -> Failure:
    (end,) = raised((Attempt(0, 0, 0, 0, b"", ""),), error)
    found = end.failure or Failure(type(error).__name__, "")
    return Failure(found.kind, f"a worker process could not import {place.what}: {found.message}", found.traceback)


def _end(end: Ended) -> RowOutcome:
    return RowOutcome(end.task, end.fence, end.verdict, end.result, end.failure, end.retry_after_s)


_UNMADE: Final = NullLane()
_NOBODY: Final = Handler("", _end, "", coroutine=False)
