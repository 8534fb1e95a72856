"""Seeded histories for the promise that a clean-up finishes, or its task says that it didn't.

Each function holds three things, waits for two events in between, and is cancelled soon after it is sent the first.
Commits are slow, so that the event, the request to suspend and the cancellation cross in every order. Some steps that
free a thing fail, hang or give up, and in some histories a deploy adds a step before the stored ones.

Whatever happens, all that a function holds is freed, or its task has a record, or it has failed at its wait. No
forward step runs in a clean-up. Without crashes and deploys, a function that frees everything has no record.
"""

import asyncio
from concurrent.futures import Future
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from random import Random
from types import SimpleNamespace

from tests.simulation.durable_history import DurableHistory, play
from wsaios import GiveUp
from wsaios.engines.invoke.durable.names import ENCLOSING
from wsaios.engines.local.slot_release import CALL
from wsaios.kernel.errors import NotPossible, Unacknowledged
from wsaios.kernel.functions.clean_ups import UNFINISHED, decode_unfinished
from wsaios.kernel.functions.durable import prefix_of
from wsaios.kernel.ids import decode
from wsaios.kernel.ports.durable_events import DeliverSignal
from wsaios.kernel.ports.events import Act, Scope
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask, Options

_OPTIONS = Options(max_attempts=3, backoff_initial_s=0.3, backoff_max_s=0.3)
_TASKS = 12
_THINGS = ("seat", "card", "room")
_TROUBLES = ("", "", "", "", "fails", "hangs", "gives up")


@dataclass
class Booking:
    """What the history has seen of one function. Freeing the thing `troubled` has the `trouble`."""

    trouble: str
    troubled: str
    own_code_s: float
    held: set = field(default_factory=set)
    freed: set = field(default_factory=set)
    is_waiting: asyncio.Event = field(default_factory=asyncio.Event)
    record: object = None


class Promise(DurableHistory):
    """One history. Half of them have no crashes and no deploy."""

    def __init__(self, seed):
        super().__init__(Random(seed), (LaneSpec("default", _TASKS), HandlerSpec("book", "default", options=_OPTIONS)))
        self.kind = self.rng.choice(("calm", "calm", "crashes", "deploy"))
        self.added_before = None
        self.bookings = {}
        self.customers = []
        for _ in range(_TASKS):
            [task] = self.submit(NewTask("book", b"{}"))
            self.bookings[task] = Booking(
                self.rng.choice(_TROUBLES), self.rng.choice(_THINGS), self.rng.choice((0, 0, 0.2))
            )

    async def function(self, context, _handler):
        booking = self.bookings[decode(context.task_id)]
        added_before = self.added_before
        async with self.holding(context, "seat", added_before), self.holding(context, "card", added_before):
            booking.is_waiting.set()
            await context.wait_for("paid")
            await asyncio.sleep(booking.own_code_s)
            async with self.holding(context, "room", added_before):
                await context.wait_for("shipped")

    @asynccontextmanager
    async def holding(self, context, thing, added_before):
        booking = self.bookings[decode(context.task_id)]
        if thing == added_before:
            await context.step("check", self.forward, set(), thing)
        try:
            await context.step(f"hold {thing}", self.forward, booking.held, thing)
            yield
        except asyncio.CancelledError:
            if context.cancelled:
                await context.step(f"free {thing}", self.free, booking, thing)
            # Closing a connection takes a moment too, during which more answers may arrive.
            await asyncio.sleep(0)
            raise

    async def forward(self, held, thing):
        _, call = CALL.get()
        self.met["forward steps in clean-ups"] += call.journal.stopping.is_clean_up_step(ENCLOSING.get().name)
        if not call.is_dead:
            held.add(thing)
        await asyncio.sleep(self.rng.choice((0, 0.2)))

    async def free(self, booking, thing):
        # The calls of a worker that has died still unwind here, which a killed process would not.
        _, call = CALL.get()
        if call.is_dead:
            return
        trouble = booking.trouble if thing == booking.troubled else ""
        if trouble == "fails":
            raise ConnectionError
        if trouble == "gives up":
            raise GiveUp("the service has closed")
        if trouble == "hangs":
            self.time_out(call)
            await asyncio.Event().wait()
        booking.freed.add(thing)

    def time_out(self, call):
        call.work = SimpleNamespace(timeout_s=1)
        call.overdue = call.cancelled = True
        asyncio.get_running_loop().call_later(1, call.task.cancel)

    async def customer(self, task):
        await self.bookings[task].is_waiting.wait()
        await asyncio.sleep(self.rng.uniform(0, self.rng.choice((0.4, 0.4, 2))))
        payment = asyncio.create_task(self.send(lambda reply: DeliverSignal(reply, task, "paid", b"1", key="once")))
        await asyncio.sleep(self.rng.uniform(0, self.rng.choice((0.3, 1, 4))))
        if self.kind == "deploy" and self.added_before is None and self.rng.random() < 0.3:
            self.added_before = self.rng.choice(_THINGS)
        await self.send(lambda reply: Act(reply, "cancel", Scope("task", task)))
        await payment

    async def send(self, event_with):
        with suppress(NotPossible):
            while True:
                reply = Future()
                self.post(event_with(reply))
                with suppress(Unacknowledged):
                    await asyncio.wrap_future(reply)
                    return

    def commit_s(self):
        return self.rng.choice((super().commit_s(), self.rng.uniform(0.05, 0.3)))

    def cancel_call(self, ref):
        """Let the cancellation overtake the answers of its commit, or follow them by a few passes of the loop."""
        self.after_passes(self.rng.randrange(10), partial(self.worker.cancel, ref))

    def after_passes(self, passes, callback):
        if passes:
            asyncio.get_running_loop().call_soon(self.after_passes, passes - 1, callback)
        else:
            callback()

    def fault(self):
        return super().fault() if self.kind == "crashes" else ""

    def has_work(self):
        return self.ledger.tables.live or self.worker.calls or not all(customer.done() for customer in self.customers)

    def check_start(self, attempt):
        """Allow every start. The steps themselves are checked."""

    def record(self, effects):
        for task, booking in self.bookings.items():
            for change in effects.commit.records:
                if not change.key.startswith(prefix_of(task)):
                    continue
                if change.collection == UNFINISHED:
                    booking.record = change.value and decode_unfinished(change.value)

    async def play(self):
        self.customers = [asyncio.create_task(self.customer(task)) for task in self.bookings]
        await self.lead()
        await asyncio.gather(*self.customers)

    def check(self):
        assert not self.met["forward steps in clean-ups"], "a clean-up has run a forward step"
        for task, booking in self.bookings.items():
            outcome = self.ledger.tables.outcomes[task]
            story = f"{self.kind}: {booking} after {outcome.body.history}"
            if outcome.failure is not None:
                assert "on_cancel" in outcome.failure.message, story
                self.met["failed at its wait"] += 1
            elif booking.record:
                is_needless = self.kind == "calm" and booking.freed == set(_THINGS)
                assert not is_needless, f"false alarm: {story}"
                self.met[f"recorded as {booking.record.kind}"] += 1
            else:
                assert booking.held <= booking.freed, f"silent: {story}"
                self.met["cleaned up"] += 1


def run(seed):
    """Play a history, check it, and return what happened."""
    history = Promise(seed)
    play(history)
    history.check()
    return +history.met
