"""Seeded histories of durable functions that get events, cancel their waits, and are interrupted by crashes.

The functions are real, and so is the code that stores and replays their steps. They run in virtual time, and the
answers of the core reach them late and in bunches. Every acknowledged event must be read once and in its order, or else
be named in the log. Some tasks share an order key, so their events arrive before their turn, and must not start them.
"""

import asyncio
from collections import defaultdict
from concurrent.futures import Future
from contextlib import suppress
from itertools import takewhile
from random import Random

import msgspec

from tests.simulation.durable_history import DurableHistory, play
from wsaios.kernel.errors import NotPossible, Unacknowledged
from wsaios.kernel.functions.durable import SIGNALS
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.durable_events import DeliverSignal
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask, Options
from wsaios.scheduler.core.durable.unread_events import UNREAD

NAMES = ("message", "upload")
BYE = "bye"
_TASKS = 4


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


class Conversations(DurableHistory):
    """One history. Each task has a handler of its own."""

    def __init__(self, seed):
        rng = Random(seed)
        self.ways = {f"chat {number}": rng.choice(_WAYS_TO_RECEIVE) for number in range(_TASKS)}
        super().__init__(rng, (LaneSpec("default", 100), *(HandlerSpec(name, "default") for name in self.ways)))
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

    async def function(self, context, handler):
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

    def has_work(self):
        return len(self.results) < _TASKS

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

    def check_start(self, attempt):
        task = attempt.task
        order_key = self.order_keys[self.tasks[task]]
        for earlier in takewhile(lambda other: other != task, self.tasks):
            if order_key and self.order_keys[self.tasks[earlier]] == order_key:
                assert earlier in self.results, f"{encode(task)} has started before the end of {encode(earlier)}"
                self.met["starts behind another task"] += 1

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
    play(history)
    history.check()
    return +history.met
