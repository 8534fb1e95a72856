"""Seeded histories of durable functions that ask several questions with one event, and of people who click at random.

The invariant: a wait whose `show` has changed takes no answer that was sent before it opened, and none that lacks
both an idempotency key and the wait's name. An event counts as sent when the ledger has it.
"""

import asyncio
from concurrent.futures import Future
from contextlib import suppress
from itertools import count
from random import Random

import msgspec

from tests.simulation.durable_history import DurableHistory, play
from wsaios.kernel.errors import NotPossible, Unacknowledged
from wsaios.kernel.functions.durable import SIGNALS, STEPS, decode_step, name_in
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.durable_events import DeliverSignal
from wsaios.kernel.reports.views import moment
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask, Options
from wsaios.scheduler.core.durable.signals import decode_signal

EVENT = "approval"
_TASKS = 4
_QUESTIONS = 6


async def ask_plainly(context, show):
    return await context.wait_for(EVENT, show=show)


async def ask_until_a_timeout(context, show):
    with suppress(TimeoutError):
        return await context.wait_for(EVENT, timeout_s=0.4, show=show)


async def ask_inside_a_step(context, show):
    return await context.step("ask", ask_plainly, context, show)


async def ask_and_cancel(context, show):
    with suppress(TimeoutError):
        async with asyncio.timeout(0.4):
            return await ask_plainly(context, show)


_WAYS_TO_ASK = (ask_plainly, ask_plainly, ask_until_a_timeout, ask_inside_a_step, ask_and_cancel)


class Reviews(DurableHistory):
    """One history. Each task has a handler of its own."""

    def __init__(self, seed):
        rng = Random(seed)
        self.questions = {
            f"payments {number}": [(rng.choice(_WAYS_TO_ASK), rng.choice((5, 5, 5000))) for _ in range(_QUESTIONS)]
            for number in range(_TASKS)
        }
        super().__init__(rng, (LaneSpec("default", 100), *(HandlerSpec(name, "default") for name in self.questions)))
        self.numbers = count()
        """Orders the clicks, and the records that the ledger gets."""
        self.waits = {}
        """By task and step: the latest record."""
        self.opened_at = {}
        self.sent_at = {}
        self.finished = set()
        options = Options(max_attempts=100, backoff_initial_s=0.1, backoff_max_s=0.1)
        self.tasks = [task for name in self.questions for task in self.submit(NewTask(name, b"{}", options=options))]

    async def function(self, context, handler):
        for ask, show in self.questions[handler]:
            await ask(context, show)

    async def click_until_it_ends(self, task):
        while task not in self.finished:
            await asyncio.sleep(self.rng.choice((0, 0, 0.05, 0.3, 1.0)) * self.rng.random())
            receipt = Future()
            self.post(self.click(receipt, task))
            try:
                await asyncio.wrap_future(receipt)
            except NotPossible:
                self.met["events refused"] += 1
            except Unacknowledged:
                pass

    def click(self, receipt, task):
        """Return an answer whose data says how it was sent. The page that it comes from may be out of date."""
        seen = [step for (owner, _), step in self.waits.items() if owner == task][-2:]
        way = self.rng.choice(("plain", "plain", "key", "name", "since") if seen else ("plain", "key"))
        page = self.rng.choice(seen) if way in {"name", "since"} else None
        number = next(self.numbers)
        data = msgspec.json.encode({"number": number, "way": way, "step": page and page.name})
        event = page.name if way == "name" else EVENT
        since = moment(page.started_us) if way == "since" else None
        return DeliverSignal(receipt, task, event, data, since=since, key=str(number) if way == "key" else "")

    def has_work(self):
        return len(self.finished) < _TASKS

    def check_start(self, attempt):
        assert attempt.task not in self.finished

    def record(self, effects):
        """Take note of a commit that is durable."""
        for closed in effects.closed:
            assert closed.outcome.state == State.SUCCEEDED, closed.outcome
            self.finished.add(closed.outcome.id)
        for message, _ in effects.warnings:
            self.met["events dropped"] += "new question" in message
        for record in effects.commit.records:
            if record.value is None or record.collection not in {SIGNALS, STEPS}:
                continue
            task, _, rest = record.key.partition("/")
            if record.collection == SIGNALS and rest.startswith(EVENT):
                self.sent_at.setdefault(decode_signal(record.value).data, next(self.numbers))
            elif record.collection == STEPS and (step := decode_step(record.value)).kind == "wait_for":
                wait = int(task), name_in(record.key)
                self.opened_at.setdefault(wait, next(self.numbers))
                self.waits[wait] = step
                if step.state == "succeeded":
                    self.check_answer(wait, step)

    def check_answer(self, wait, step):
        task, name = wait
        shown = {other.show for (owner, _), other in self.waits.items() if owner == task}
        if len(shown) == 1:
            return
        answer = msgspec.json.decode(step.result)
        where = f"the wait {name!r} of {encode(task)} has taken {answer}"
        assert self.sent_at[step.result] > self.opened_at[wait], f"{where}, which was sent before it opened"
        # The first wait outside a step has the name of its event, so a plain event names it.
        assert answer["way"] == "key" or name in {answer["step"], EVENT}, f"{where}, which was not sent for it"
        self.met[f"answers by {answer['way']}"] += 1

    async def play(self):
        people = [asyncio.create_task(self.click_until_it_ends(task)) for task in self.tasks]
        await self.lead()
        while not all(person.done() for person in people):
            await asyncio.sleep(0.1)
            await self.lead()
        await asyncio.gather(*people)


def run(seed):
    """Play a history, which checks itself, and return what happened."""
    history = Reviews(seed)
    play(history)
    return +history.met
