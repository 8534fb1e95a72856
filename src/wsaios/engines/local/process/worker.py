"""A worker process as its lane sees it: what it holds, in order, and the pipes to it."""

import asyncio
import json
import math
import os
import subprocess
import sys
import time
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from wsaios.engines.invoke.execution import Execution
from wsaios.engines.local.process.loggers import levels, log_handlers
from wsaios.engines.local.process.monitor import WorkerProcess
from wsaios.engines.local.process.scaling import Need
from wsaios.engines.local.process.tail import left_in
from wsaios.engines.local.process.wire import (
    TURN,
    Answer,
    CancelJob,
    FunctionRef,
    HandlerInfo,
    Job,
    JobRow,
    PipeFrameReader,
    WorkerConfig,
    framed,
    read_answer,
)
from wsaios.kernel.task import LaneSpec

_READ: Final = 1 << 18
_BOOT: Final = """
import sys
sys.path[:] = filter(None, sys.path)
import json
from importlib import machinery, util
with open(int(sys.argv[1]), encoding="ascii") as told:
    boot, homes, path, sys.argv = json.load(told)
sys.path += path
for name, home in homes:
    if spec := machinery.PathFinder.find_spec(name, [home]):
        sys.modules[name] = util.module_from_spec(spec)
        spec.loader.exec_module(sys.modules[name])
from wsaios.engines.local.process.child import main
main(boot, path)
"""
"""Until a worker is set up, no file of the user stands in for a module that it needs: the interpreter's own path comes
first, without the current folder, and its two packages are taken from where this process has them."""
_LATE: Final = (
    "a worker process was killed that was {doing} {what} for {limit_s:g} s; move what waits or computes there out of "
    "the top of the module, into a function that the handler calls, or give the lane more time: Processes(import_s=…)"
)
Heard = Callable[["Worker", Iterable[Answer]], None]


class Worker:
    """Holds runs in the order in which it gets them, and begins one after the other.

    It takes a turn from a pipe before it begins a job, and answers before it takes the next one. Turns that are still
    in there can be taken back whatever the worker does, and what it was doing when it died is known exactly.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, spec: LaneSpec, max_result_bytes: int, grace_s: float, heard: Heard
    ) -> None:
        """Starts the process.

        Raises:
            Exception: it could not be started.
        """
        self.held: deque[tuple[int, Execution]] = deque()
        self.expected_us = self.late_us = 0.0
        self.since_s = time.monotonic()
        self.need = Need(spec.processes, self.since_s)
        self.tired = False
        self.answered = False
        self.loaded: set[str] = set()
        self.late = self.last_words = ""
        self.up = False
        self._loop = loop
        self._heard = heard
        self._seq = 0
        self._unbegun = 0
        self._known: dict[str, int] = {}
        self._places: dict[str, FunctionRef] = {}
        self._new: list[Job] = []
        self._out = bytearray()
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
            theirs.append(os.memfd_create("wsaios-tail"))
            mine.append(os.dup(theirs[-1]))
            self.body = WorkerProcess(_started(spec, theirs, max_result_bytes, grace_s))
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
        self._pulse = _pidfd(self.body.process.pid)
        if self._pulse is not None:
            loop.add_reader(self._pulse, self._died)
        self.dead = False

    @property
    def begun(self) -> bool:
        """Whether it had begun the first of what it holds when it ended; one that never came up did."""
        return len(self.held) > (self._unbegun if self.up else 0)

    @property
    def first(self) -> Execution | None:
        """What it is doing."""
        return self.held[0][1] if self.held else None

    @property
    def importing(self) -> FunctionRef | None:
        """What it imports for the first of what it holds, or will once it is `up`; since `since_s`."""
        run = self.first
        return self._places[run.handler.name] if run is not None and run.handler.name not in self.loaded else None

    def begins(self, seq: int) -> None:
        """The call of this job begins."""
        if self.held and self.held[0][0] == seq:
            self.held[0][1].begun_s = time.monotonic()

    def imported(self, seq: int) -> list[Execution]:
        """The handler of this job is there, and the job comes back unbegun."""
        if not self.held or self.held[0][0] != seq:
            return []
        _, run = self.held.popleft()
        self.loaded.add(run.handler.name)
        self.since_s = time.monotonic()
        self.need.renew(self.since_s)
        self.expected_us = max(0.0, self.expected_us - run.expected_us) if self.held else 0.0
        return [run]

    def spare(self) -> list[Execution]:
        """Take back the work for which it imports, or will once it is up; it goes on with the import."""
        run = self.first
        if run is None or run.closed or self.dead or self.importing is None:
            return []
        self.held[0] = self.held[0][0], msgspec.structs.replace(run, closed=True, timer=None)
        return [run]

    def give(self, run: Execution, place: FunctionRef, expected_us: float) -> None:
        """Add a job; `send` writes what gathered."""
        if not self.held:
            self.since_s = time.monotonic()
        self._seq += 1
        handler, work = run.handler, run.work
        number, new = self._known.get(handler.name), None
        if number is None:
            number = self._known[handler.name] = len(self._known) + 1
            self._places[handler.name] = place
            takes = handler.required, handler.accepts
            new = HandlerInfo(number, handler.name, place, handler.batched, handler.context, *takes, log_handlers())
        rows = [
            JobRow(
                each.task,
                each.fence,
                each.number,
                each.codec,
                each.payload,
                each.tenant,
                each.batch,
                each.saved,
                each.traceparent,
            )
            for each in run.attempts
        ]
        self._new.append(Job(self._seq, number, rows, work.timeout_s, work.at_most_once, new, work.metered))
        self.held.append((self._seq, run))
        run.expected_us = expected_us
        self.expected_us += expected_us

    def ended(self, spent_us: int) -> Execution:
        """The first job is over; `late_us` says by how much what is behind it takes longer than it was to."""
        _, run = self.held.popleft()
        self.answered, self.since_s = True, time.monotonic()
        self.need.worked(spent_us / 1e6, self.since_s)
        self.expected_us = max(0.0, self.expected_us - run.expected_us) if self.held else 0.0
        self.late_us = max(0.0, self.late_us + spent_us - run.expected_us) if self.held else 0.0
        return run

    def send(self) -> None:
        """Write the new jobs, all with one call as long as the pipe takes them."""
        if self._new and not self.dead:
            os.write(self._turns, b"".join([TURN.pack(job.seq) for job in self._new]))
            self._out += framed(self._new)
            self._new.clear()
            self._write()

    @property
    def open(self) -> bool:
        """Whether it may get another job."""
        return not (self.dead or self.tired or self._writing or (self.held and self.held[0][1].cancelled))

    def cancel(self, run: Execution) -> None:
        """Tell a job that its end is asked for."""
        for seq, held in self.held:
            # A worker that hears nothing because a call keeps its interpreter is ended by its deadline.
            if held is run and not self.dead:
                with suppress(BlockingIOError, BrokenPipeError):
                    os.write(self._control, framed(CancelJob(seq)))

    def back(self) -> list[Execution]:
        """Take back all that it has not taken up, whatever it does; it gets no more until what it does is over."""
        if self.dead or not self.up:
            return []
        returned = [self.held.pop()[1] for _ in range(self._take_turns())]
        self.expected_us, self.late_us = math.inf if self.held else 0.0, 0.0
        return returned[::-1]

    def read(self) -> None:
        """Take what has come; a pipe at its end means that the process is gone."""
        answers: list[Answer] = []
        try:
            while not self.dead:
                data = os.read(self._answers, _READ)
                answers += map(read_answer, self._frames.feed(data))
                if not data:
                    self.close()
                if len(data) < _READ:
                    break
        except BlockingIOError:
            pass
        except (OSError, msgspec.MsgspecError):
            # What speaks otherwise is no worker any more.
            self.close()
        self._heard(self, answers)

    def _died(self) -> None:
        """The process is gone, although one that was forked in C may keep its pipes open; what it answered counts."""
        self.read()
        if not self.dead:
            self.close()
            self._heard(self, ())

    def kill(self) -> None:
        """End the process now; it is heard when it is gone."""
        self.body.kill()

    def end_import(self, limit_s: float) -> None:
        """Kill it if it still imports, and say why."""
        place = self.importing
        if place is not None and not self.dead:
            doing = "importing" if self.up else "starting for"
            self.late = _LATE.format(doing=doing, what=place.what, limit_s=limit_s)
            self.body.kill()

    def close(self) -> None:
        """Let go of the pipes: it begins nothing more, and an idle worker ends by that."""
        if self.dead:
            return
        self._unbegun = self._take_turns()
        self.dead, self.last_words = True, left_in(self._tail)
        self._loop.remove_reader(self._answers)
        if self._pulse is not None:
            self._loop.remove_reader(self._pulse)
            os.close(self._pulse)
        if self._writing:
            self._loop.remove_writer(self._work)
        for descriptor in self._mine:
            os.close(descriptor)

    def _take_turns(self) -> int:
        """How many of the last jobs it will not begin."""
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
            # It may get more now, and nothing else need happen that would say so.
            self._heard(self, ())


def _pidfd(pid: int) -> int | None:
    """A descriptor that can be read once the process has ended; None where Python or the kernel has no such thing."""
    try:
        return os.pidfd_open(pid)
    except (AttributeError, OSError):
        return None


def _started(spec: LaneSpec, theirs: list[int], max_result_bytes: int, grace_s: float) -> "subprocess.Popen[bytes]":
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
    folder = os.getcwd()  # noqa: PTH109  # as text for sys.path
    # What is no text there no import looks at. The names of files need not be UTF-8, which this JSON can tell.
    places: list[object] = [*sys.path]
    path = [each or folder for each in places if isinstance(each, str)]
    # As `multiprocessing` does; there is no public name for it.
    flags = subprocess._args_from_interpreter_flags()  # type: ignore[attr-defined]  # noqa: SLF001
    homes = [(name, str(Path(sys.modules[name].__path__[0]).parent)) for name in ("msgspec", "wsaios")]
    told = json.dumps([msgspec.to_builtins(boot), homes, path, [str(each) for each in sys.argv]]).encode("ascii")
    # Too long for an argument where the program was started with many.
    with os.fdopen(os.memfd_create("wsaios-boot"), "wb") as file:
        file.write(told)
        file.seek(0)
        # A group of its own: what a terminal sends to its foreground is for the scheduler alone, and a worker is ended
        # together with whatever it started.
        return subprocess.Popen(  # noqa: S603  # this interpreter, with arguments of our own
            [sys.executable, *flags, "-c", _BOOT, str(file.fileno())],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            pass_fds=[*theirs, file.fileno()],
            cwd=options.folder,
            process_group=0,
        )
