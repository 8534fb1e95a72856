"""CPU-bound functions in worker processes that stay warm."""

import asyncio
import time
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from wsaios.engines.invoke.execution import Execution
from wsaios.engines.invoke.failures import message_of
from wsaios.engines.invoke.outcomes import failed, stopped
from wsaios.engines.local.prefetch import AHEAD_US, AT_HAND_US, MOST_AHEAD, PrefetchEstimator
from wsaios.engines.local.process.delays import Delays
from wsaios.engines.local.process.function_ref import place_of
from wsaios.engines.local.process.monitor import WorkerMonitor
from wsaios.engines.local.process.scaling import Shortage
from wsaios.engines.local.process.wire import (
    Answer,
    FunctionRef,
    Imported,
    JobFinished,
    JobProgress,
    JobStarted,
    LogMessage,
    RowOutcome,
    StructlogEvent,
    WorkerReady,
)
from wsaios.engines.local.process.worker import Worker
from wsaios.engines.local.tracker import Tracker
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.task import LaneSpec
from wsaios.ports.engine import Ended, ProgressReport, Verdict

_STALL_S: Final = 0.01
_WAKE_S: Final = 0.001
_PATIENCE_S: Final = 0.1
_START_S: Final = 60.0
_MOST_FALSE_STARTS: Final = 3
_DYING_S: Final = 1.0
"""Pipes close a moment before their process has ended: killed at once, nobody could tell what it died of."""


class ProcessLane:
    """Workers that are started as works come, up to the number of the lane, and answer each work before the next.

    How many there are follows the load, as `Processes` says.

    A worker that dies takes one work with it: the one at work. Works behind it had not begun and go to another worker.
    What has used up its time, or was cancelled, is told so, and its worker is killed after `grace_s`. So long
    has a worker that is no longer wanted to end by itself.
    """

    def __init__(self, spec: LaneSpec, register: Tracker, max_result_bytes: int, grace_s: float) -> None:
        self.slots = spec.slots
        self._spec = spec
        self._most = spec.processes.count or spec.slots
        self._register = register
        self._max_result_bytes = max_result_bytes
        self._grace_s = grace_s
        self._queue: deque[Execution] = deque()
        self._workers: list[Worker] = []
        self._dying: list[Worker] = []
        self._places: dict[str, FunctionRef] = {}
        self._pace = PrefetchEstimator(spec, self._most)
        self._shortage = Shortage(spec.processes)
        self._delays = Delays(register)
        self._monitor: WorkerMonitor | None = None
        self._buried = register.mailbox(self._lay_to_rest)
        self._occupied = 0
        self._longer: dict[str, bool] = {}
        self._feeding = False
        self._stall: asyncio.TimerHandle | None = None
        self._late: asyncio.TimerHandle | None = None
        self._wait: asyncio.TimerHandle | None = None
        self._idle: asyncio.TimerHandle | None = None
        self._growth: asyncio.TimerHandle | None = None
        self._closed = False
        self._trouble = ""
        self._false_starts = 0
        self.stuck = 0

    @property
    def free(self) -> int:
        """How many slots are free."""
        return max(0, self.slots - self._occupied)

    @property
    def pids(self) -> list[int]:
        """The processes at hand."""
        return [worker.body.process.pid for worker in self._workers]

    def begin(self, run: Execution) -> bool:
        """Take a work; it fails at once when there is no worker and none can be started."""
        self._occupied += 1
        run.ahead = self._pace.lends and self._occupied > self.slots
        if run.ahead and self._pace.too_many(run.handler.name, self._occupied - self.slots):
            # It was on its way when calls turned out longer.
            self._compare_soon(run.handler.name)
        if not self._workers and not self._dying and not self._start():
            self._fail(run)
            return True
        self._queue.append(run)
        self._delays.waits(run)
        self._soon()
        return True

    def cancel(self, run: Execution) -> None:
        """Take a work back that has not begun; tell one that has, and kill its worker if that does not help."""
        if run.cancelled:
            return
        run.cancelled = True
        worker = self._holder(run)
        if worker is None:
            self._finish(run, stopped(run, run.attempts))
        else:
            self._end(worker, run)

    def recall(self, *, whole: bool = False) -> None:
        """Give back what waits beyond the slots, the latest first; `whole`: all that no worker has begun."""
        for worker in self._workers:
            self._return(worker.back())
            if whole:
                self._return(worker.spare())
        self._take_back("", -self.slots if whole else 0)

    def _take_back(self, name: str, most: int) -> None:
        """What waits beyond the slots and so many more, unbegun: all, or of one handler what was taken ahead."""
        queue, self._queue = self._queue, deque()
        while queue:
            run = queue.pop()
            wanted = not name or (run.ahead and run.handler.name == name)
            if run.closed or self._occupied <= self.slots + most or not wanted:
                self._queue.appendleft(run)
            else:
                self._occupied -= 1
                self._register.lose(run, None)

    def _compare_soon(self, name: str) -> None:
        if not self._longer:
            self._register.loop.call_soon(self._compare)
        self._longer[name] = True

    def _compare(self) -> None:
        """Take back what was handed out as shorter than it turned out to be."""
        names, self._longer = self._longer, {}
        for name in names:
            self._take_back(name, self._pace.rows(name))

    async def checkpoint(self, run: Execution) -> None:
        """Nothing: what runs here is no coroutine."""

    def overdue(self, run: Execution) -> None:
        """Tell a work that its time is over; the second time, kill its worker."""
        worker = self._holder(run)
        if worker is not None and not worker.dead:
            worker.read()
        timeout_s = run.work.timeout_s
        if run.closed or (worker is not None and worker.dead):
            return
        if run.cancelled:
            if worker is not None and worker.first is run:
                worker.kill()
            return
        if timeout_s is None:
            return
        # The time runs from the beginning of the call: for a work that waited, or whose module had to be imported,
        # that is later than it was armed.
        left_s = run.begun_s + timeout_s - time.monotonic() if run.begun_s else max(timeout_s, 2 * _WAKE_S)
        if left_s > _WAKE_S:
            self._register.deadlines.arm(run, left_s)
            return
        run.overdue = run.cancelled = True
        if worker is not None:
            self._end(worker, run)

    async def stop(self, wait_s: float) -> None:
        """Tell what runs, let the workers go, wait `wait_s` at most for them, and kill those that stay."""
        self._closed = True
        for timer in (self._stall, self._late, self._wait, self._idle, self._growth):
            if timer is not None:
                timer.cancel()
        self._queue.clear()
        self._delays.stop()
        workers, self._workers = self._workers, []
        for worker in workers:
            worker.close()
        loop = self._register.loop
        over: asyncio.Future[None] = loop.create_future()

        def told() -> None:
            # A loop that is closed meanwhile has nobody waiting.
            with suppress(RuntimeError):
                loop.call_soon_threadsafe(_settle, over)

        if self._monitor is not None:
            self._monitor.stop([worker.body for worker in workers], wait_s, told)
            await over

    def _end(self, worker: Worker, run: Execution) -> None:
        """Tell a work that its end is asked for, unless it has not begun; what has not goes elsewhere."""
        self._return(worker.back())
        if worker.first is run:
            # Killed, it would begin its import anew with the next work, and one that takes long might never end.
            self._return(worker.spare())
        if not run.closed:
            worker.cancel(run)
            self._register.deadlines.arm(run, self._grace_s)

    def _usual_us(self, run: Execution) -> float:
        return self._pace.usual_us(run.handler.name) * len(run.attempts)

    def _holder(self, run: Execution) -> Worker | None:
        for worker in (*self._workers, *self._dying):
            if any(held is run for _, held in worker.held):
                return worker
        return None

    def _start(self) -> Worker | None:
        try:
            if self._monitor is None:
                self._monitor = WorkerMonitor(self._spec.name)
            worker = Worker(self._register.loop, self._spec, self._max_result_bytes, self._grace_s, self._hear)
        except Exception as error:  # noqa: BLE001  # what is wrong with one lane must not end the others
            self._trouble = message_of(error)
            self._register.warn("a worker process could not be started", lane=self._spec.name, reason=self._trouble)
            return None
        self._workers.append(worker)
        self._monitor.watch(worker.body)
        return worker

    def _soon(self) -> None:
        """Feed once for all that comes in this round of the loop."""
        if not self._feeding:
            self._feeding = True
            self._register.loop.call_soon(self._feed)

    def _feed(self) -> None:
        self._feeding = False
        if not self._closed:
            self._spare()
            self._hand_out()

    def _hand_out(self) -> None:
        queue, given = self._queue, set()
        while queue:
            run = queue[0]
            if run.closed:
                queue.popleft()
                continue
            usual_us = self._usual_us(run)
            worker = self._next(run.handler.name, usual_us)
            if worker is None:
                break
            queue.popleft()
            try:
                worker.give(run, self._place(run), usual_us)
            except InvalidInput as error:
                self._finish(run, failed(run.attempts, "InvalidInput", str(error), for_good=True))
                continue
            given.add(worker)
            if run.handler.name in worker.loaded:
                self._delays.begins(run)
            elif self._late is None:
                self._late = self._register.loop.call_later(self._spec.processes.import_s, self._end_late)
        if not queue:
            self._shortage.over(time.monotonic())
        self._send(given)

    def _send(self, given: set[Worker]) -> None:
        for worker in given:
            worker.send()
        if self._stall is None and any(len(worker.held) > 1 for worker in given):
            self._stall = self._register.loop.call_later(_STALL_S, self._look)
        if self._wait is None and self._pace.lends and self._occupied > self.slots:
            self._wait = self._register.loop.call_later(_PATIENCE_S, self._give_back)

    def _spare(self) -> None:
        """Works for which a worker still imports go to those that are idle and have the module."""
        if self._late is None:
            return
        idle = [worker for worker in self._workers if worker.open and not worker.held]
        for worker in self._workers if idle else ():
            run = worker.first
            able = next((each for each in idle if run is not None and run.handler.name in each.loaded), None)
            if able is not None and (runs := worker.spare()):
                idle.remove(able)
                self._return(runs)

    def _next(self, name: str, usual_us: float) -> Worker | None:
        """Who takes the next work: an idle worker, a new one, or one whose works are over in no time."""
        best: Worker | None = None
        idle: Worker | None = None
        for worker in self._workers:
            if not worker.open:
                continue
            if not worker.held:
                if name in worker.loaded:
                    return worker
                idle = idle or worker
                continue
            if (
                worker.answered
                and worker.expected_us + usual_us <= AHEAD_US
                and len(worker.held) < MOST_AHEAD
                and (best is None or worker.expected_us < best.expected_us)
            ):
                best = worker
        if idle is not None:
            return idle
        if len(self._workers) + len(self._dying) < self._most and self._grows() and (started := self._start()):
            return started
        if not self._workers and not self._dying:
            self._fail_all()
        return best

    def _grows(self) -> bool:
        """Whether the load asks for one more worker; if not, it is looked at again when it will."""
        left_s = self._shortage.grows_in_s(len(self._workers), len(self._queue), time.monotonic())
        if left_s and self._growth is None:
            self._growth = self._register.loop.call_later(max(_WAKE_S, left_s), self._grow)
        return not left_s

    def _grow(self) -> None:
        self._growth = None
        self._soon()

    def _look(self) -> None:
        """Take back what waits behind a call that takes longer than its like did."""
        self._stall = None
        now_s = time.monotonic()
        for worker in self._workers:
            if len(worker.held) > 1 and now_s - worker.since_s >= _STALL_S:
                self._return(worker.back())
        if any(len(worker.held) > 1 for worker in self._workers):
            self._stall = self._register.loop.call_later(_STALL_S, self._look)

    def _give_back(self) -> None:
        """Give back what waits beyond the slots when no worker gets any further: it is not running, and said to be."""
        self._wait = None
        if not self._queue or self._occupied <= self.slots:
            return
        now_s = time.monotonic()
        left_s = max((worker.since_s for worker in self._workers), default=0.0) + _PATIENCE_S - now_s
        if left_s > 0:
            self._wait = self._register.loop.call_later(max(_WAKE_S, left_s), self._give_back)
            return
        self._register.report(self._pace.stands())
        self.recall()

    def _end_late(self) -> None:
        """Kill what has been importing for too long: nothing inside such a process would end it."""
        for worker in list(self._workers):
            # It may have told meanwhile.
            worker.read()
        if self._late is not None:
            self._late.cancel()
        self._late, left_s = None, []
        for worker in self._workers:
            limit_s = self._spec.processes.import_s
            if not worker.up:
                limit_s = max(limit_s, _START_S)
            over_s = worker.since_s + limit_s
            if worker.importing is not None and over_s - time.monotonic() < _WAKE_S:
                worker.end_import(limit_s)
            elif any(run.handler.name not in worker.loaded for _, run in worker.held):
                left_s.append(over_s - time.monotonic())
        if left_s:
            self._late = self._register.loop.call_later(max(_WAKE_S, min(left_s)), self._end_late)

    def _hear(self, worker: Worker, answers: Iterable[Answer]) -> None:
        for answer in answers:
            if type(answer) is JobFinished:
                self._over(worker, answer)
            elif type(answer) is JobProgress:
                self._said(answer)
            elif type(answer) is JobStarted:
                worker.begins(answer.seq)
            elif type(answer) is Imported:
                self._imported(worker, answer)
            elif type(answer) is WorkerReady:
                worker.up, worker.since_s = True, time.monotonic()
                self._false_starts = 0
                self._register.loop.call_soon(self._end_late)
            elif isinstance(answer, (LogMessage, StructlogEvent)) and self._monitor is not None:
                self._monitor.log(answer)
        if worker.dead and worker in self._workers:
            self._bury(worker, self._grace_s if worker.tired else _DYING_S)
        elif self._queue or self._late is not None:
            self._feed()

    def _imported(self, worker: Worker, answer: Imported) -> None:
        self._return(worker.imported(answer.seq))
        # This worker is for this work: given to one that waits for another import, it would need one more.
        self._hand_out()
        self._register.loop.call_soon(self._end_late)
        if self._idle is None:
            # Another one may have stayed as long as this one was not ready.
            self._see_idle(0)

    def _bury(self, worker: Worker, wait_s: float) -> None:
        self._workers.remove(worker)
        self._dying.append(worker)
        if self._monitor is not None:
            self._monitor.bury(worker.body, wait_s, lambda: self._buried.post(worker))

    def _see_idle(self, after_s: float) -> None:
        if self._spec.processes.idle_s and not self._closed:
            self._idle = self._register.loop.call_later(max(_WAKE_S, after_s), self._shrink)

    def _shrink(self) -> None:
        """End workers that had too little to do for as long as that may be, the least needed first."""
        self._idle, now_s = None, time.monotonic()
        idle = [worker for worker in self._workers if worker.open and not worker.held]
        idle.sort(key=lambda each: each.need.until_s)
        # One that still imports is no help to what comes next.
        ready = sum(worker.importing is None for worker in self._workers)
        for worker in idle[: max(0, ready - self._spec.processes.least)]:
            left_s = worker.need.until_s - now_s
            if left_s > _WAKE_S:
                self._see_idle(left_s)
                return
            worker.close()
            self._bury(worker, self._grace_s)

    def _over(self, worker: Worker, over: JobFinished) -> None:
        if not worker.held or worker.held[0][0] != over.seq:
            return
        run = worker.ended(over.spent_us)
        name, rows = run.handler.name, len(run.attempts)
        each_us = over.spent_us / rows
        # Without its import it was no call.
        before = self._pace.rows(name)
        changed = self._pace.took(name, each_us) if name in worker.loaded else None
        if changed is not None:
            self._register.report([changed])
            if changed.rows < before:
                self._compare_soon(name)
        ended = stopped(run, run.attempts) if run.overdue else [_ended(end, over.spent_us) for end in over.ends]
        self._finish(run, ended, over.output)
        if worker.late_us > AT_HAND_US:
            self._return(worker.back())
            self._compare_soon(name)
        if over.tired:
            worker.tired = True
            self._return(worker.back())
            worker.close()
        else:
            self._see_if_idle(worker)

    def _see_if_idle(self, worker: Worker) -> None:
        if not worker.held and self._idle is None and len(self._workers) > self._spec.processes.least:
            self._see_idle(self._spec.processes.idle_s)

    def _return(self, runs: list[Execution]) -> None:
        """Put works back at the head of the queue, except those whose end is asked for."""
        for run in reversed(runs):
            if run.closed or run.cancelled:
                self._finish(run, stopped(run, run.attempts))
            elif not self._closed:
                self._queue.appendleft(run)
                self._delays.waits(run)
        self._soon()

    def _said(self, said: JobProgress) -> None:
        running = self._register.running
        notes = []
        for task, fence, fraction, note, saved, used in said.notes:
            run = running.get((task, fence))
            if run is not None and not run.told:
                notes.append(ProgressReport(task, fence, fraction, note, saved, used))
        self._register.report(notes)

    def _lay_to_rest(self, worker: Worker) -> None:
        """A worker is gone: what it was doing is lost, what stood behind that goes to another one."""
        self._dying.remove(worker)
        begun, runs, place = worker.begun, [run for _, run in worker.held], worker.importing
        worker.held.clear()
        if begun:
            run = runs.pop(0)
            if run.closed or run.cancelled:
                self._finish(run, stopped(run, run.attempts), worker.last_words)
            elif worker.late and place is not None:
                self._finish(run, failed(run.attempts, "ImportTooLong", worker.late), worker.last_words)
            elif not worker.up:
                self._never_up(worker, run)
            else:
                self._occupied -= 1
                when = "" if worker.answered else " before it had ended a call"
                if place is not None:
                    when = f" before it had imported {place.what}"
                # A job for which a worker imports is never called: it comes back first, and is given again.
                self._register.lose(run, worker.body.told() + when, worker.last_words, begun=place is None)
        self._return(runs)

    def _never_up(self, worker: Worker, run: Execution) -> None:
        """It ran no code of the work, which goes to another one, unless it seems that none can come up."""
        self._false_starts += 1
        self._trouble = f"{worker.body.told()} before it was up"
        self._register.warn("a worker process could not be started", lane=self._spec.name, reason=self._trouble)
        if self._false_starts < _MOST_FALSE_STARTS:
            self._return([run])
        else:
            self._fail(run)

    def _fail_all(self) -> None:
        runs, self._queue = self._queue, deque()
        for run in runs:
            self._fail(run)

    def _fail(self, run: Execution) -> None:
        self._finish(run, failed(run.attempts, "NoWorker", f"no worker process could be started: {self._trouble}"))

    def _place(self, run: Execution) -> FunctionRef:
        name = run.handler.name
        place = self._places.get(name)
        if place is None:
            place = self._places[name] = place_of(name, run.handler.function)
        return place

    def _finish(self, run: Execution, ended: list[Ended], output: str = "") -> None:
        if output:
            # Of a micro-batch that went well it is kept once.
            ended[0].output = output
            for end in ended:
                end.failure = end.failure and end.failure.with_output(output)
        if not run.closed:
            self._occupied -= 1
            self._register.finish(run, ended)


def _settle(over: "asyncio.Future[None]") -> None:
    if not over.done():
        over.set_result(None)


def _ended(end: RowOutcome, ran_us: int) -> Ended:
    verdict = Verdict(end.verdict)
    return Ended(end.task, end.fence, verdict, end.result, end.failure, end.retry_after_s, ran_us=ran_us)
