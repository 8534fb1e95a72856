"""Seeded histories of durable functions that call children, while requests are sent twice and leaders change.

Each step must start exactly one child, and get that child's result.
"""

import asyncio
import copy
from collections import defaultdict
from concurrent.futures import Future
from random import Random

import msgspec

from tests.simulation.durable_history import DurableHistory, play
from wsaios.kernel.ports.durable_events import ReadSteps, WatchStep
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import HandlerSpec, LaneSpec, NewTask, Options

_PARENTS = 4
_TURNS = 8
_OPTIONS = Options(max_attempts=100, backoff_initial_s=0.1, backoff_max_s=0.1)


class Calls(DurableHistory):
    """One history. A call outlives a failed commit, so it goes on under a core that has never seen its steps."""

    def __init__(self, seed):
        handlers = (HandlerSpec("parent", "default"), HandlerSpec("child", "default", options=_OPTIONS))
        super().__init__(Random(seed), (LaneSpec("default", 100), *handlers))
        self.children = defaultdict(set)
        self.results = {}
        self.parents = [self.submit(NewTask("parent", b"{}", options=_OPTIONS))[0] for _ in range(_PARENTS)]

    async def function(self, context, handler):
        if handler == "child":
            await asyncio.sleep(self.rng.choice((0, 0, 0.1, 3)))
            return context.task_id
        answers = []
        for turn in range(_TURNS):
            answers += await asyncio.gather(*(context.call(f"ask {side}", "child") for side in range(1 + turn % 2)))
            if self.rng.random() < 0.1:
                self.met["retries"] += 1
                raise ConnectionError
            if turn == _TURNS // 2:
                await context.sleep("rest", 5)
        return answers

    def post(self, event):
        """Send some requests a second time, at once or much later, as a transport does that has lost the answer."""
        if isinstance(event, ReadSteps | WatchStep) and self.rng.random() < 0.2:
            self.met["repeated requests"] += 1
            again = copy.deepcopy(msgspec.structs.replace(event, token=None))
            again.token = Future()
            delay_s = self.rng.choice((0, 0.02, 0.5))
            asyncio.get_running_loop().call_later(delay_s, super().post, again)
        super().post(event)

    def fault(self):
        return "failed commits" if self.rng.random() < 0.05 else super().fault()

    def has_work(self):
        return len(self.results) < _PARENTS

    def check_start(self, attempt):
        durable = self.core.table.tasks[attempt.task].body.durable if attempt.task in self.core.table.tasks else None
        if durable is not None and durable.parent:
            self.children[durable.step].add(attempt.task)
            assert len(self.children[durable.step]) == 1, f"the step {durable.step} has started a second child"

    def record(self, effects):
        for closed in effects.closed:
            assert closed.outcome.state == State.SUCCEEDED, closed.outcome
            if closed.outcome.id in self.parents:
                self.results[closed.outcome.id] = msgspec.json.decode(closed.result)

    async def play(self):
        await self.lead()
        answers = [answer for result in self.results.values() for answer in result]
        assert len(set(answers)) == len(answers) == len(self.children) == _PARENTS * _TURNS * 3 // 2
        self.met["children"] = len(answers)


def run(seed):
    """Play one history, and return what happened in it."""
    history = Calls(seed)
    play(history)
    return +history.met
