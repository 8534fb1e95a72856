"""A core and a worker that run real durable functions in virtual time, with crashes and failed commits."""

import asyncio
from collections import Counter, deque
from types import SimpleNamespace
from unittest.mock import patch

import msgspec

from tests.simulation.event_worker import Worker
from tests.simulation.virtual_time import VirtualTimeLoop
from tests.unit.scheduler.rig import NOW_US, Rig
from wsaios.engines.invoke.durable import connection, step_clock, timers
from wsaios.kernel.errors import Unacknowledged
from wsaios.kernel.ports.engine import AttemptRef, WorkerLost
from wsaios.kernel.ports.events import Reported

_MAX_LEADER_DEATHS = 4
"""More could make a task poison."""
_FAULTS_END_S = 15
_LIMIT_S = 600


class DurableHistory(Rig):
    """The answers of the core reach the functions late and in bunches.

    A subclass has the handler `function`, the coroutine `play`, and the methods `has_work`, `check_start` and `record`.
    """

    def __init__(self, rng, specs):
        super().__init__(specs)
        self.rng = rng
        self.met = Counter()
        self.inbox = []
        self.answers = deque()
        self.unanswered = []
        self.worker = Worker(self.function, self.post)

    def post(self, event):
        self.inbox.append(event)
        if event.token is not None:
            self.unanswered.append(event.token)

    async def lead(self):
        """Commit what has come in, until all tasks have ended and every request is answered."""
        loop = asyncio.get_running_loop()
        while self.has_work() or self.told or self.inbox or self.answers:
            assert loop.time() < _LIMIT_S, "a task waits for ever"
            await asyncio.sleep(self.commit_s())
            self.now_us = NOW_US + int(loop.time() * 1e6)
            self.start_calls()
            wake_us = self.core.wake_us()
            if self.inbox or self.told or (wake_us is not None and wake_us <= self.now_us):
                self.commit(self.fault() if loop.time() < _FAULTS_END_S else "")
            if self.answers and self.rng.random() < 0.5:
                self.deliver_answers()

    def commit_s(self):
        """Return how long the next commit takes."""
        return self.rng.uniform(0.002, 0.03)

    def fault(self):
        if self.rng.random() > 0.03:
            return ""
        fault = self.rng.choice(("leader deaths", "worker deaths", "failed commits"))
        return "" if fault == "leader deaths" and self.met[fault] == _MAX_LEADER_DEATHS else fault

    def commit(self, fault):
        events = self.inbox
        self.inbox = []
        launched = self.launch(*events)
        if fault in {"", "worker deaths"}:
            self.land(launched)
            self.record(launched.effects)
            self.release(launched.effects)
        elif self.rng.random() < 0.5:
            launched.write()
            self.record(launched.effects)
        if fault:
            self.met[fault] += 1
        if fault == "worker deaths":
            lost = [AttemptRef(*ref) for ref in self.replace_worker()]
            self.post(Reported(None, [WorkerLost(lost, blameless=True)]))
        elif fault:
            self.replace_core(events, launched.effects, died=fault == "leader deaths")

    def replace_worker(self):
        held = self.worker.die()
        self.worker = Worker(self.function, self.post)
        return held

    def replace_core(self, events, effects, *, died):
        self.told.clear()
        if died:
            self.replace_worker()
            self._die()
            self.core = self._core()
            self.post(Reported(None, []))
        else:
            reports = [report for event in events if isinstance(event, Reported) for report in event.reports]
            self.rebuild([effects], reports)
            self.post(Reported(None, reports))
        self.answers.extend((token, None, Unacknowledged("the commit failed")) for token in self.unanswered)
        self.unanswered.clear()

    def release(self, effects):
        for reply in effects.replies:
            if reply.token in self.unanswered:
                self.unanswered.remove(reply.token)
                value = reply.value
                copy = msgspec.structs.replace(value) if isinstance(value, msgspec.Struct) else value
                self.answers.append((reply.token, copy, reply.error))
        for ref in effects.cancels:
            self.met["stopped calls"] += 1
            self.cancel_call(ref)
        self.start_calls()

    def cancel_call(self, ref):
        self.worker.cancel(ref)

    def start_calls(self):
        for work in self.works:
            self.check_start(work.attempts[0])
            self.worker.start(work.handler, work.attempts[0])
        self.works.clear()

    def deliver_answers(self):
        for _ in range(self.rng.randint(1, len(self.answers))):
            future, value, error = self.answers.popleft()
            if future.cancelled():
                continue
            if error is None:
                future.set_result(value)
            else:
                future.set_exception(error)


def play(history):
    with asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
        clock = SimpleNamespace(monotonic=runner.get_loop().time, perf_counter=runner.get_loop().time)
        with (
            patch.object(connection, "time", clock),
            patch.object(timers, "time", clock),
            patch.object(step_clock, "time", clock),
        ):
            try:
                runner.run(history.play())
            finally:
                runner.run(_stop_all(history))


async def _stop_all(history):
    """Leave no task pending. The runner cancels only once, and a cancelled wait starts another task."""
    history.worker.die()
    while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
