"""The lane's handle on one worker process: the pipes to it and the calls assigned to it."""

import asyncio
import json
import math
import os
import subprocess
import sys
import tempfile
import time
from collections import deque
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final

import msgspec

from wsaios.engines.invoke.execution import Execution
from wsaios.engines.invoke.leader import Answer
from wsaios.engines.local.process.loggers import levels, log_handlers
from wsaios.engines.local.process.monitor import WorkerProcess
from wsaios.engines.local.process.requests import ForwardedRequests
from wsaios.engines.local.process.scaling import Need
from wsaios.engines.local.process.tail import left_in
from wsaios.engines.local.process.wire import (
    TURN,
    CancelJob,
    FunctionRef,
    HandlerInfo,
    Job,
    JobRow,
    PipeFrameReader,
    Reply,
    WorkerConfig,
    framed,
    read_reply,
)
from wsaios.kernel.tasks.task import LaneSpec
from wsaios.system.gpus import environment_for

_READ: Final = 1 << 18
_EXIT_POLL_S: Final = 0.5
_BOOT: Final = """
import sys
sys.path[:] = filter(None, sys.path)
import json
from importlib import machinery, util
with open(int(sys.argv[1]), encoding="ascii") as file:
    boot, homes, path, sys.argv = json.load(file)
sys.path += path
for name, home in homes:
    if spec := machinery.PathFinder.find_spec(name, [home]):
        sys.modules[name] = util.module_from_spec(spec)
        spec.loader.exec_module(sys.modules[name])
from wsaios.engines.local.process.child import main
main(boot, path)
"""
"""The startup script of a worker. It keeps user files from shadowing the modules that a worker needs.

Until setup is complete, the interpreter's own path comes first, without the current directory, and msgspec and wsaios
are loaded from where this process found them.
"""
_IMPORT_TIMEOUT: Final = (
    "a worker process was killed after {doing} {what} for {limit_s:g} s; move slow or blocking code from module "
    "level into a function that the handler calls, or give the lane more time: Processes(import_s=…)"
)
OnReplies = Callable[["Worker", Iterable[Reply]], None]


class Worker:
    """A worker process and the calls assigned to it, which it runs one at a time in order.

    The worker reads a turn (a job's sequence number) from a pipe before it starts the job, and replies before it reads
    the next turn. The lane can therefore take back unread turns whatever the worker is doing, and knows exactly which
    job a dead worker was running.

    A worker with `gpus` sees only those, numbered from 0. They never change, because CUDA reads them only once.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        spec: LaneSpec,
        max_result_bytes: int,
        grace_s: float,
        on_replies: OnReplies,
        *,
        gpus: tuple[int, ...] = (),
    ) -> None:
        """Start the process.

        Raises:
            Exception: the process could not be started.
        """
        self.gpus = gpus
        self.held: deque[tuple[int, Execution]] = deque()
        self.expected_us = self.late_us = 0.0
        self.since_s = time.monotonic()
        self.need = Need(spec.processes, self.since_s)
        self.retiring = False
        self.answered = False
        self.loaded: set[str] = set()
        self.import_timeout = self.final_output = ""
        self.up = False
        self.requests = ForwardedRequests(self.send_control)
        self._loop = loop
        self._on_replies = on_replies
        self._seq = 0
        self._unstarted = 0
        self._known: dict[str, int] = {}
        self._refs: dict[str, FunctionRef] = {}
        self._new: list[Job] = []
        self._out = bytearray()
        self._control_out = bytearray()
        self._writing = False
        self._frames = PipeFrameReader()
        theirs: list[int] = []
        mine: list[int] = []
        try:
            for outward in (True, True, True, False):
                reads, writes = os.pipe()
                theirs.append(reads if outward else writes)
                mine.append(writes if outward else reads)
            mine.append(os.dup(theirs[1]))
            theirs.append(_anonymous_file("wsaios-tail"))
            mine.append(os.dup(theirs[-1]))
            self.body = WorkerProcess(_started(spec, theirs, max_result_bytes, grace_s, gpus))
        except BaseException:
            for descriptor in mine:
                os.close(descriptor)
            raise
        finally:
            for descriptor in theirs:
                os.close(descriptor)
        for descriptor in mine:
            os.set_blocking(descriptor, False)
        self._mine = mine
        self._work, self._turns, self._control, self._answers, self._unread, self._tail = mine
        loop.add_reader(self._answers, self.read)
        self._pidfd = _pidfd(self.body.process.pid)
        if self._pidfd is not None:
            loop.add_reader(self._pidfd, self._died)
        else:
            loop.call_later(_EXIT_POLL_S, self._poll_exit)
        self.dead = False

    @property
    def begun(self) -> bool:
        """Whether the worker had started its first held call when it exited; also true if it died during startup."""
        return len(self.held) > (self._unstarted if self.up else 0)

    @property
    def first(self) -> Execution | None:
        """The call that the worker is running or will run next, or None."""
        return self.held[0][1] if self.held else None

    @property
    def importing(self) -> FunctionRef | None:
        """The function being imported for the first held call (or to be, once `up`) since `since_s`, or None."""
        run = self.first
        return self._refs[run.handler.name] if run is not None and run.handler.name not in self.loaded else None

    def begins(self, seq: int) -> None:
        """Record that the worker has started to call the handler of this job."""
        if self.held and self.held[0][0] == seq:
            self.held[0][1].begun_s = time.monotonic()

    def imported(self, seq: int) -> list[Execution]:
        """Record that the job's handler is imported, and return the unstarted call for requeuing."""
        if not self.held or self.held[0][0] != seq:
            return []
        _, run = self.held.popleft()
        self.loaded.add(run.handler.name)
        self.since_s = time.monotonic()
        self.need.renew(self.since_s)
        self.expected_us = max(0.0, self.expected_us - run.expected_us) if self.held else 0.0
        return [run]

    def take_importing(self) -> list[Execution]:
        """Take back the call that is waiting for this worker's startup or import. The import continues."""
        run = self.first
        if run is None or run.closed or self.dead or self.importing is None:
            return []
        self.held[0] = self.held[0][0], msgspec.structs.replace(run, closed=True, timer=None)
        return [run]

    def give(self, run: Execution, ref: FunctionRef, expected_us: float) -> None:
        """Assign a call to this worker. `send` writes the assigned jobs to the pipe."""
        if not self.held:
            self.since_s = time.monotonic()
        self._seq += 1
        handler = run.handler
        work = run.work
        number = self._known.get(handler.name)
        new = None
        if number is None:
            number = self._known[handler.name] = len(self._known) + 1
            self._refs[handler.name] = ref
            takes = handler.required, handler.accepts
            new = HandlerInfo(number, handler.name, ref, handler.batched, handler.context, *takes, log_handlers())
            new.keep_slot = handler.keep_slot
        rows = [
            JobRow(
                attempt.task,
                attempt.fence,
                attempt.number,
                attempt.codec,
                attempt.payload,
                attempt.tenant,
                attempt.batch,
                attempt.saved,
                attempt.traceparent,
                tuple(range(len(attempt.gpus))),
                is_step=attempt.is_step,
                hints=attempt.hints,
                order_key=attempt.order_key,
            )
            for attempt in run.attempts
        ]
        self._new.append(Job(self._seq, number, rows, work.timeout_s, work.at_most_once, new, work.metered))
        self.held.append((self._seq, run))
        run.expected_us = expected_us
        self.expected_us += expected_us

    def ended(self, spent_us: int) -> Execution:
        """Remove and return the finished first call; `late_us` accumulates how late the calls behind it are."""
        _, run = self.held.popleft()
        self.answered = True
        self.since_s = time.monotonic()
        self.need.worked(spent_us / 1e6, self.since_s)
        self.expected_us = max(0.0, self.expected_us - run.expected_us) if self.held else 0.0
        self.late_us = max(0.0, self.late_us + spent_us - run.expected_us) if self.held else 0.0
        return run

    def send(self) -> None:
        """Write the new jobs as one frame, in a single system call if the pipe has room."""
        if self._new and not self.dead:
            os.write(self._turns, b"".join([TURN.pack(job.seq) for job in self._new]))
            self._out += framed(self._new)
            self._new.clear()
            self._write()

    @property
    def open(self) -> bool:
        """Whether the worker can be given another job."""
        return not (self.dead or self.retiring or self._writing or (self.held and self.held[0][1].cancelled))

    def cancel(self, run: Execution) -> None:
        """Send a cancellation request for the call."""
        for seq, held in self.held:
            # If a call holds the GIL, the worker cannot read this request; the call's deadline then kills it.
            if held is run:
                self.send_control(CancelJob(seq))

    def send_control(self, message: CancelJob | Answer) -> None:
        """Send a message on the control pipe, without blocking."""
        if not self.dead:
            self._control_out += framed(message)
            self._write_control()

    def _write_control(self) -> None:
        try:
            while self._control_out:
                written = os.write(self._control, self._control_out)
                del self._control_out[:written]
        except BlockingIOError:
            self._loop.add_writer(self._control, self._write_control)
            return
        except BrokenPipeError:
            self._control_out.clear()
        self._loop.remove_writer(self._control)

    def take_unstarted(self) -> list[Execution]:
        """Take back all calls that the worker has not started. It gets no more until its current call finishes."""
        if self.dead or not self.up:
            return []
        returned = [self.held.pop()[1] for _ in range(self._take_turns())]
        self.expected_us = math.inf if self.held else 0.0
        self.late_us = 0.0
        return returned[::-1]

    def read(self) -> None:
        """Read and dispatch the available replies. End of file means that the process has exited."""
        answers: list[Reply] = []
        try:
            while not self.dead:
                data = os.read(self._answers, _READ)
                answers += map(read_reply, self._frames.feed(data))
                if not data:
                    self.close()
                if len(data) < _READ:
                    break
        except BlockingIOError:
            pass
        except OSError, msgspec.MsgspecError:
            # A worker whose pipe fails or carries invalid messages is unusable.
            self.close()
        self._on_replies(self, answers)

    def _poll_exit(self) -> None:
        """Check periodically whether the process has exited, on a platform without pidfd."""
        if self.dead:
            return
        if self.body.ended():
            self._died()
        else:
            self._loop.call_later(_EXIT_POLL_S, self._poll_exit)

    def _died(self) -> None:
        """Handle the exit of the process, after reading its last replies.

        End of file is not enough to detect this: a child forked by C code may keep the pipes open.
        """
        self.read()
        if not self.dead:
            self.close()
            self._on_replies(self, ())

    def kill(self) -> None:
        """Kill the process. The lane is notified once it has exited."""
        self.body.kill()

    def end_import(self, limit_s: float) -> None:
        """Kill the process if it is still importing, and record the reason in `import_timeout`."""
        ref = self.importing
        if ref is not None and not self.dead:
            doing = "importing" if self.up else "starting up to import"
            self.import_timeout = _IMPORT_TIMEOUT.format(doing=doing, what=ref.what, limit_s=limit_s)
            self.body.kill()

    def close(self) -> None:
        """Close the pipes. The worker starts no more jobs, and exits if it is idle."""
        if self.dead:
            return
        self.requests.close()
        self._unstarted = self._take_turns()
        self.final_output = left_in(self._tail)
        self.dead = True
        self._loop.remove_reader(self._answers)
        if self._pidfd is not None:
            self._loop.remove_reader(self._pidfd)
            os.close(self._pidfd)
        if self._writing:
            self._loop.remove_writer(self._work)
        if self._control_out:
            self._loop.remove_writer(self._control)
        for descriptor in self._mine:
            os.close(descriptor)

    def _take_turns(self) -> int:
        """Drain the turn pipe and return how many of the most recent jobs the worker will therefore not start."""
        try:
            return len(os.read(self._unread, _READ)) // TURN.size
        except BlockingIOError:
            return 0

    def _write(self) -> None:
        try:
            while self._out:
                written = os.write(self._work, self._out)
                del self._out[:written]
        except BlockingIOError:
            if not self._writing:
                self._writing = True
                self._loop.add_writer(self._work, self._write)
            return
        except BrokenPipeError:
            self._out.clear()
        if self._writing:
            self._writing = False
            self._loop.remove_writer(self._work)
            # The worker can take jobs again, and no other event may come to prompt the lane.
            self._on_replies(self, ())


def _anonymous_file(name: str) -> int:
    """Return the descriptor of a new file that has no path, in memory if the platform allows."""
    try:
        return os.memfd_create(name)
    except AttributeError, OSError:
        with tempfile.TemporaryFile(prefix=name) as file:
            return os.dup(file.fileno())


def _pidfd(pid: int) -> int | None:
    """Return a descriptor that becomes readable when the process exits, or None if the platform has no pidfd."""
    try:
        return os.pidfd_open(pid)
    except AttributeError, OSError:
        return None


def _started(
    spec: LaneSpec, theirs: list[int], max_result_bytes: int, grace_s: float, gpus: tuple[int, ...]
) -> subprocess.Popen[bytes]:
    options = spec.processes
    boot = WorkerConfig(
        theirs,
        os.getpid(),
        levels(),
        max_result_bytes,
        options.nice,
        list(options.cpus),
        options.max_tasks,
        options.max_mib,
        grace_s,
    )
    folder = os.getcwd()  # noqa: PTH109  # sys.path needs a string
    # Imports ignore entries that are not strings. File names need not be UTF-8, which `json` can still encode.
    entries: list[object] = [*sys.path]
    path = [path_entry or folder for path_entry in entries if isinstance(path_entry, str)]
    # `multiprocessing` uses the same private function; there is no public one.
    flags = subprocess._args_from_interpreter_flags()  # type: ignore[attr-defined]  # noqa: SLF001
    packages = ("lazy_loader", "msgspec", "wsaios")
    homes = [(name, str(Path(sys.modules[name].__path__[0]).parent)) for name in packages]
    argv = [str(argument) for argument in sys.argv]
    config = json.dumps([msgspec.to_builtins(boot), homes, path, argv]).encode("ascii")
    # Pass it in a file: with a long `sys.argv` it would not fit into one argument.
    with os.fdopen(_anonymous_file("wsaios-boot"), "wb") as file:
        file.write(config)
        file.seek(0)
        # Use a separate process group, so that terminal signals reach only the scheduler and a worker can be killed
        # together with its children.
        return subprocess.Popen(  # noqa: S603  # runs this interpreter with fixed arguments
            [sys.executable, *flags, "-c", _BOOT, str(file.fileno())],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            pass_fds=[*theirs, file.fileno()],
            cwd=options.folder,
            env=environment_for(gpus) if gpus else None,
            process_group=0,
        )
