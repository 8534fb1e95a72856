"""Seeded histories in which durable functions are cancelled in every state, directly or with their parents.

Each function holds a seat and a room, fails, sleeps and then waits for ever. Whatever it is known to hold must be freed
exactly once, in reverse order, and before the next task of its order key starts. The checks allow only what the manual
does: a crash may end a clean-up in memory or repeat a step, or lose the report of where a call has stopped. A failure
outside steps prevents the clean-up. A clean-up task must not run code that its function had not reached. A call that is
cancelled in its own code while it replays is not started again, and frees only what it has got back to.
"""

import asyncio
from collections import defaultdict
from concurrent.futures import Future
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from random import Random

from tests.simulation.durable_history import DurableHistory, play
from wsaios.engines.local.slot_release import CALL
from wsaios.kernel.errors import NotPossible, Unacknowledged
from wsaios.kernel.ids import decode
from wsaios.kernel.ports.events import Act, Scope
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask, Options

STATES = (State.RUNNING, State.RETRYING, State.READY, State.PAUSED, State.PENDING)
_OPTIONS = Options(max_attempts=100, backoff_initial_s=0.3, backoff_max_s=0.3)
_TASKS = 6


@dataclass
class Booking:
    """What the history has seen of one function."""

    held: list = field(default_factory=list)
    freed: list = field(default_factory=list)
    reached: set = field(default_factory=set)
    last_working_fence: int = 0
    clean_up_tasks: int = 0
    failed_outside: bool = False
    is_failure_stored: bool = False
    lost_fences: set = field(default_factory=set)
    overtaken_fences: set = field(default_factory=set)
    lost_clean_up_task: bool = False
    replay_stops: dict = field(default_factory=dict)
    """By fence, what a call had got back to when it was stopped outside steps."""


class Bookings(DurableHistory):
    """One history. Two slots keep some tasks ready."""

    def __init__(self, seed):
        handlers = (HandlerSpec(name, "default", options=_OPTIONS) for name in ("book", "trip"))
        super().__init__(Random(seed), (LaneSpec("default", 2), *handlers))
        self.bookings = defaultdict(Booking)
        self.parents = {}
        self.cleans = {}
        self.order_keys = {}
        self.latest_of_key = {}
        self.operators = []
        self.unreported = []
        for _ in range(_TASKS):
            new = NewTask(self.rng.choice(("book", "book", "trip")), b"{}", order_key=self.rng.choice(("", "a", "b")))
            [task] = self.submit(new)
            self.order_keys[task] = new.order_key

    async def function(self, context, handler):
        task = decode(context.task_id)
        booking = self.bookings[task]
        await self.outside_steps(0.02, booking, [])
        self.note_overtaken(booking)
        async with self.holding(context, task, "seat"):
            # A call that starts again spends this time outside the block that frees the room.
            await self.outside_steps(0.05, booking, ["seat"])
            async with self.holding(context, task, "room"):
                if handler == "trip":
                    await context.call("leg", "book")
                await asyncio.gather(context.step("pay", self.flaky), context.step("insure", self.flaky))
                self.reach(booking, "paid")
                async with asyncio.timeout(1):
                    await context.step("confirm", self.slow)
                self.reach(booking, "confirmed")
                if task == min(self.order_keys):
                    self.fail_outside_steps(task, booking)
                await context.sleep("rest", 2.1)
                await context.wait_for("never")

    async def outside_steps(self, seconds, booking, held):
        try:
            await asyncio.sleep(seconds)
        except asyncio.CancelledError:
            _, call = CALL.get()
            if not call.attempt.cleans:
                booking.replay_stops[call.attempt.fence] = held
            raise

    @asynccontextmanager
    async def holding(self, context, task, thing):
        booking = self.bookings[task]
        await context.step(f"hold {thing}", asyncio.sleep, 0)
        self.reach(booking, thing)
        if thing not in booking.held:
            booking.held.append(thing)
        try:
            yield
        except asyncio.CancelledError:
            if context.cancelled:
                await context.step(f"free {thing}", self.free, task, thing)
            raise

    async def free(self, task, thing):
        # The calls of a worker that has died still unwind here, which a killed process would not.
        _, call = CALL.get()
        if call.is_dead:
            return
        assert task in self.ledger.tables.outcomes, f"{task} frees its {thing} without being cancelled"
        self.bookings[task].freed.append(thing)
        if self.order_keys.get(task) and self.latest_of_key[self.order_keys[task]] != task:
            self.met["late clean-ups"] += 1

    def note_overtaken(self, booking):
        """Note the earlier calls that have yet to end as this one reads its steps. Their reports come too late."""
        _, call = CALL.get()
        fences = {fence for task, fence in self.worker.calls if task == call.attempt.task}
        booking.overtaken_fences |= {fence for fence in fences if fence < call.attempt.fence}

    def reach(self, booking, place):
        _, call = CALL.get()
        if place not in booking.reached:
            booking.reached.add(place)
            self.met["new code in clean-ups"] += bool(call.attempt.cleans)
            self.note_work()

    def note_work(self):
        """Note that a call is past its stored steps, so that the crashes of earlier calls no longer excuse anything."""
        _, call = CALL.get()
        self.bookings[call.attempt.cleans or call.attempt.task].last_working_fence = call.attempt.fence

    async def flaky(self):
        self.note_work()
        await asyncio.sleep(self.rng.uniform(0, 0.2))
        if self.rng.random() < 0.4:
            raise ConnectionError

    async def slow(self):
        self.note_work()
        await asyncio.sleep(self.rng.choice((0, 0, 2)))

    def fail_outside_steps(self, task, booking):
        self.met["repeated failures"] += booking.is_failure_stored and task in self.cleans.values()
        booking.failed_outside = True
        raise LookupError

    async def operate(self, task):
        """Cancel a task some time after its start, when it or its child is in a state that was drawn at random."""
        while task not in self.bookings:  # noqa: ASYNC110  # in virtual time
            await asyncio.sleep(0.1)
        await asyncio.sleep(self.rng.uniform(0, self.rng.choice((1, 3, 6))))
        target = next((child for child, parent in self.parents.items() if parent == task), task)
        state = self.rng.choice(STATES)
        if state == State.PAUSED or self.rng.random() < 0.2:
            await self.act("pause", target)
            if state != State.PAUSED:
                await self.act("resume", target)
        for _ in range(200):
            if self.ledger.tables.live[target].state == state:
                break
            await asyncio.sleep(0.02)
        await asyncio.sleep(self.rng.choice((0, 0.15)) * self.rng.random())
        await self.act("cancel", task)

    async def act(self, verb, task):
        with suppress(NotPossible):
            while True:
                reply = Future()
                self.post(Act(reply, verb, Scope("task", task)))
                with suppress(Unacknowledged):
                    await asyncio.wrap_future(reply)
                    return

    def has_work(self):
        return self.ledger.tables.live or self.worker.calls or not all(operator.done() for operator in self.operators)

    def fault(self):
        return super().fault() if self.rng.random() < 0.3 else ""

    def replace_worker(self):
        # This includes the calls that have ended, but whose reports the core has not committed.
        for task, fence in {*self.worker.calls, *self.unreported}:
            if task in self.cleans:
                self.bookings[self.cleans[task]].lost_clean_up_task = True
            else:
                self.bookings[task].lost_fences.add(fence)
        return super().replace_worker()

    def commit(self, fault):
        self.unreported = self.core.held()
        super().commit(fault)

    def check_start(self, attempt):
        if self.order_keys.get(attempt.task):
            self.latest_of_key[self.order_keys[attempt.task]] = attempt.task

    def record(self, effects):
        for task in effects.commit.accepted:
            durable = task.body.durable
            if durable.cleans is None:
                self.parents[task.id] = durable.parent
            else:
                self.cleans[task.id] = durable.cleans.task
                self.bookings[durable.cleans.task].clean_up_tasks += 1
        for task in effects.commit.updated:
            if task.state == State.RETRYING and "LookupError" in task.body.reason and task.id not in self.cleans:
                self.bookings[task.id].is_failure_stored = True

    async def play(self):
        self.operators = [asyncio.create_task(self.operate(task)) for task in self.order_keys]
        await self.lead()
        await asyncio.gather(*self.operators)

    def check(self):
        assert not self.met["repeated failures"], "a clean-up has repeated code that had failed outside steps"
        assert not self.met["new code in clean-ups"], "a clean-up has run code that its function had not reached"
        assert not self.met["late clean-ups"], "the next task of an order key has started before a clean-up"
        for task, booking in self.bookings.items():
            self.check_booking(self.ledger.tables.outcomes[task], booking)

    def check_booking(self, outcome, booking):
        assert outcome.state == State.CANCELLED, outcome
        state = State(outcome.body.previous_state)
        story = f"{booking} after {outcome.body.history}"
        assert booking.clean_up_tasks <= 1, f"doubled: {story}"
        has_crashed = state == State.RUNNING and outcome.fence - 1 in booking.lost_fences
        repeats = len(booking.freed) - len(set(booking.freed))
        assert booking.lost_clean_up_task or repeats <= has_crashed, f"doubled: {story}"
        unreported = booking.lost_fences | booking.overtaken_fences
        is_report_lost = any(fence >= booking.last_working_fence for fence in unreported)
        was_seen_since = outcome.body.durable is not None and (outcome.body.durable.waits or state == State.RETRYING)
        if booking.failed_outside:
            self.met["failures outside steps"] += 1
        elif has_crashed and not booking.clean_up_tasks:
            self.met["crashes of a cancelled call"] += 1
        elif is_report_lost and not (was_seen_since or booking.clean_up_tasks) and booking.freed != booking.held[::-1]:
            self.met["unknown positions"] += 1
        elif state == State.RUNNING and outcome.fence - 1 in booking.replay_stops and not booking.clean_up_tasks:
            assert booking.freed == booking.replay_stops[outcome.fence - 1], f"skipped: {story}"
            self.met["cancelled between replayed steps"] += 1
        elif booking.held:
            assert list(dict.fromkeys(booking.freed)) == booking.held[::-1], f"skipped: {story}"
            self.met[f"cancelled while {state.word}"] += 1
            self.met["cancelled with a parent"] += outcome.id in self.parents
            self.met["left to a task by a running call"] += state == State.RUNNING and booking.clean_up_tasks


def run(seed):
    """Play a history, check it, and return what happened."""
    history = Bookings(seed)
    play(history)
    history.check()
    return +history.met
