"""Seeded histories of durable functions that get events, cancel their waits, and are interrupted by crashes.

The functions are real, and so is the code that stores and replays their steps. They run in virtual time, and the
answers of the core reach them late and in bunches. Every acknowledged event must be read once and in its order, or else
be named in the log. Some tasks share an order key, so their events arrive before their turn, and must not start them.
"""

import asyncio
from collections import Counter, defaultdict, deque
from concurrent.futures import Future
from contextlib import suppress
from itertools import takewhile
from random import Random
from types import SimpleNamespace
from unittest.mock import patch

import msgspec

from tests.simulation.event_worker import Worker
from tests.simulation.virtual_time import VirtualTimeLoop
from tests.unit.scheduler.rig import NOW_US, Rig
from wsaios.engines.invoke.durable import connection, journal, timers
from wsaios.kernel.durable import SIGNALS
from wsaios.kernel.errors import NotPossible, Unacknowledged
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.durable_events import DeliverSignal
from wsaios.kernel.ports.engine import AttemptRef, WorkerLost
from wsaios.kernel.ports.events import Reported
from wsaios.kernel.states import State
from wsaios.kernel.task import HandlerSpec, LaneSpec, NewTask, Options
from wsaios.scheduler.core.durable.unread_events import UNREAD

NAMES = ("message", "upload")
BYE = "bye"
_TASKS = 4
_MAX_LEADER_DEATHS = 4
"""More could make a task poison."""
_FAULTS_END_S = 15
_LIMIT_S = 600


async def first_of(*waits):
    """Return the results of the waits that end first, and cancel the others."""
    tasks = [asyncio.ensure_future(wait) for wait in waits]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
    return [task.result() for task in tasks if not task.cancelled()]


async def race_two_events(context):
    return await first_of(*map(context.wait_for, NAMES))


async def race_a_sleep(context):
    results = await first_of(context.wait_for("message"), context.sleep("tick", 0.3), context.wait_for("upload"))
    return [data for data in results if data is not None]


async def race_inside_a_step(context):
    return await context.step("receive", race_two_events, context)


async def poll_with_timeouts(context):
    for name in NAMES:
        with suppress(TimeoutError):
            async with asyncio.timeout(0.6):
                return [await context.wait_for(name)]
    return []


_WAYS_TO_RECEIVE = (race_two_events, race_two_events, race_a_sleep, race_inside_a_step, poll_with_timeouts)


class Conversations(Rig):
    """One history. Each task has a handler of its own."""

    def __init__(self, seed):
        self.rng = Random(seed)
        self.ways = {f"chat {number}": self.rng.choice(_WAYS_TO_RECEIVE) for number in range(_TASKS)}
        super().__init__((LaneSpec("default", 100), *(HandlerSpec(name, "default") for name in self.ways)))
        self.met = Counter()
        self.inbox = []
        self.answers = deque()
        self.unanswered = []
        self.worker = Worker(self.converse, self.post)
        self.acknowledged = defaultdict(list)
        self.effects = defaultdict(set)
        self.results = {}
        self.reported = {}
        self.signal_keys = set()
        self.order_keys = {handler: self.rng.choice(("", "", "a", "a", "b")) for handler in self.ways}
        self.tasks = {self.submit_chat(handler): handler for handler in self.ways}

    def submit_chat(self, handler):
        options = Options(max_attempts=100, backoff_initial_s=0.1, backoff_max_s=0.1)
        [task] = self.submit(NewTask(handler, b"{}", options=options, order_key=self.order_keys[handler]))
        return task

    async def converse(self, context, handler):
        """Receive events until the last message, and store the others in steps."""
        received = []
        await context.step("begin", asyncio.sleep, 0)
        while BYE not in received:
            for data in await self.ways[handler](context):
                received.append(data)
                if data != BYE:
                    await context.step("store", self.store, context, data)
        if self.rng.random() < 0.05:
            self.met["retries"] += 1
            raise ConnectionError
        return received

    async def store(self, context, data):
        self.effects[context.task_id, data].add(context.key("store"))

    async def send_all(self, task):
        """Send one event after another, until the task has ended. Some follow the last message."""
        events = [(name, f"{name} {number}") for number, name in enumerate(self.rng.choices(NAMES, k=12))]
        events.insert(self.rng.randint(8, 12), ("message", BYE))
        for name, data in events:
            await asyncio.sleep(self.rng.choice((0, 0, 0, 0.05, 0.3, 1.5)) * self.rng.random())
            try:
                await self.send(task, name, data)
            except NotPossible:
                return
            self.acknowledged[task, name].append(data)

    async def send(self, task, name, data):
        while True:
            receipt = Future()
            self.post(DeliverSignal(receipt, task, name, msgspec.json.encode(data), key=data))
            with suppress(Unacknowledged):
                return await asyncio.wrap_future(receipt)

    def post(self, event):
        self.inbox.append(event)
        if event.token is not None:
            self.unanswered.append(event.token)

    async def lead(self):
        """Commit what has come in, until all tasks have ended and every request is answered."""
        loop = asyncio.get_running_loop()
        while len(self.results) < _TASKS or self.told or self.inbox or self.answers:
            assert loop.time() < _LIMIT_S, "a task waits for ever"
            await asyncio.sleep(self.rng.uniform(0.002, 0.03))
            self.now_us = NOW_US + int(loop.time() * 1e6)
            self.start_calls()
            wake_us = self.core.wake_us()
            if self.inbox or self.told or (wake_us is not None and wake_us <= self.now_us):
                self.commit(self.fault() if loop.time() < _FAULTS_END_S else "")
            if self.answers and self.rng.random() < 0.5:
                self.deliver_answers()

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
        self.worker = Worker(self.converse, self.post)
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

    def record(self, effects):
        """Take note of a commit that is durable. Its warnings count as logged."""
        for closed in effects.closed:
            assert closed.outcome.state == State.SUCCEEDED, closed.outcome
            self.results[closed.outcome.id] = msgspec.json.decode(closed.result)
        for message, fields in effects.warnings:
            if message == UNREAD:
                assert self.reported.setdefault(fields["task"], fields["events"]) == fields["events"]
        for record in effects.commit.records:
            if record.collection == SIGNALS and record.value is not None:
                self.met["events put back"] += record.key in self.signal_keys
                self.signal_keys.add(record.key)

    def release(self, effects):
        for reply in effects.replies:
            if reply.token in self.unanswered:
                self.unanswered.remove(reply.token)
                value = reply.value
                copy = msgspec.structs.replace(value) if isinstance(value, msgspec.Struct) else value
                self.answers.append((reply.token, copy, reply.error))
        for ref in effects.cancels:
            self.met["suspensions"] += 1
            self.worker.cancel(ref)
        self.start_calls()

    def start_calls(self):
        for work in self.works:
            self.check_turn(work.attempts[0].task)
            self.worker.start(work.handler, work.attempts[0])
        self.works.clear()

    def check_turn(self, task):
        order_key = self.order_keys[self.tasks[task]]
        for earlier in takewhile(lambda other: other != task, self.tasks):
            if order_key and self.order_keys[self.tasks[earlier]] == order_key:
                assert earlier in self.results, f"{encode(task)} has started before the end of {encode(earlier)}"
                self.met["starts behind another task"] += 1

    def deliver_answers(self):
        for _ in range(self.rng.randint(1, len(self.answers))):
            future, value, error = self.answers.popleft()
            if future.cancelled():
                continue
            if error is None:
                future.set_result(value)
            else:
                future.set_exception(error)

    async def play(self):
        senders = [asyncio.create_task(self.send_all(task)) for task in self.tasks]
        await self.lead()
        while not all(sender.done() for sender in senders):
            await asyncio.sleep(0.1)
            await self.lead()
        await asyncio.gather(*senders)

    def check(self):
        for task in self.tasks:
            unread = []
            for name in NAMES:
                sent = self.acknowledged[task, name]
                read = [
                    data for data in self.results[task] if data.startswith(name) or (name, data) == ("message", BYE)
                ]
                assert read == sent[: len(read)], f"{encode(task)} read {read} of {sent}"
                self.met["events read"] += len(read)
                self.met["events reported"] += len(sent) - len(read)
                if len(read) < len(sent):
                    unread.append(name)
            assert self.reported.get(encode(task), []) == unread, f"{encode(task)} has not read {unread}"
        for (task_id, data), steps in self.effects.items():
            assert len(steps) == 1, f"{task_id} stored {data!r} in several steps"


def run(seed):
    """Play a history, check it, and return what happened."""
    history = Conversations(seed)
    with asyncio.Runner(loop_factory=VirtualTimeLoop) as runner:
        clock = SimpleNamespace(monotonic=runner.get_loop().time)
        with (
            patch.object(connection, "time", clock),
            patch.object(timers, "time", clock),
            patch.object(journal, "time", clock),
        ):
            runner.run(history.play())
    history.check()
    return +history.met
