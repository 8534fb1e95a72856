"""Seeded histories of tasks with order keys, with retries, children, sleeps, cancellations, replays and crashes.

The history keeps its own record of when each submission began and was acknowledged, and of the calls that still run. It
never reads the scheduler's queues, except to see that they are empty at the end.
"""

import json
from collections import Counter
from dataclasses import dataclass
from itertools import count
from math import inf
from random import Random

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.functions.durable import StepWait
from wsaios.kernel.ports import events as ev
from wsaios.kernel.ports.durable_events import ReadSteps, Suspend, WatchStep
from wsaios.kernel.ports.engine import Ended, Freed, Verdict
from wsaios.kernel.states import State
from wsaios.kernel.tasks.order_keys import QUEUES
from wsaios.kernel.tasks.task import Failure, HandlerSpec, LaneSpec, NewTask, Options
from wsaios.scheduler.core.state.order_queues import calls_that_keep_turns

_HANDLERS = ("plain", "function", "child")
_OPTIONS = Options(backoff_initial_s=0.2, backoff_max_s=0.5)
_TURNS = 250
_MOST_TURNS_TO_DRAIN = 5000


@dataclass
class Entry:
    """One submission or replay of a task. `began` and `acknowledged` count the turns of the history."""

    key: tuple[str, str]
    began: int
    acknowledged: float = inf
    has_started: bool = False


@dataclass
class Call:
    """A call in an engine. `owner` is the task with the order key: its own, or its parent."""

    task: int
    fence: int
    handler: str
    owner: int
    waits_in: str = ""
    has_timed_out: bool = False


class OrderKeys(Rig):
    """One history. Each turn is one commit, which may be lost, and after which the owner may die."""

    def __init__(self, seed):
        self.rng = Random(seed)
        handlers = [HandlerSpec(name, "default", options=_OPTIONS) for name in _HANDLERS]
        super().__init__((LaneSpec("default", self.rng.choice([2, 4, 20])), *handlers))
        self.tables = self.ledger.tables
        self.turn = 0
        self.tokens = count(1)
        self.met = Counter()
        self.keys = {}
        self.entries = {}
        self.began = {}
        self.requests = {}
        self.calls = []
        self.new_calls = []
        self.last_started = {}
        self.replayed = set()
        self.step()

    def submission(self):
        rng = self.rng
        new = NewTask(rng.choice(_HANDLERS[:2]), b"{}", tenant=rng.choice("ab"), priority=rng.randint(-50, 50))
        new.order_key = rng.choice(["one", "one", "two"])
        if rng.random() < 0.1:
            new.due_us = self.now_us + rng.randint(0, 2_000_000)
        if rng.random() < 0.1:
            new.expires_us = self.now_us + rng.randint(0, 4_000_000)
        if rng.random() < 0.1:
            new.options = Options(delivery="at_most_once")
        if rng.random() < 0.1 and self.keys:
            new.depends_on = (rng.choice(list(self.keys)[-5:]),)
        token = next(self.tokens)
        if rng.random() < 0.2:
            new.idempotency_key = f"key {token}"
        self.requests[token] = (new, self.turn)
        return ev.Submit(token, [new])

    def operation(self):
        rng = self.rng
        verb = rng.choice(["cancel", "cancel", "cancel", "pause", "resume", "resume", "replay", "replay"])
        if verb == "replay":
            ended = self.tables.outcomes.values()
            candidates = [row.id for row in ended if row.id in self.keys and row.state != State.SUCCEEDED]
        else:
            has_turn = rng.random() < 0.7
            candidates = [task for task, entry in self.entries.items() if entry.has_started or not has_turn]
        if not candidates:
            return ev.Barrier(None)
        task = rng.choice(candidates)
        if verb == "replay":
            self.began[task] = self.turn
        return ev.Act(None, verb, ev.Scope("task", task))

    def progress_of(self, call):
        """Return the events for the next thing that a call does."""
        rng = self.rng
        row = self.tables.live.get(call.task)
        is_current = row is not None and row.fence == call.fence
        if call.has_timed_out:
            self.calls.remove(call)
            return [ev.Reported(None, [Freed(call.task, call.fence)])]
        if is_current and call.waits_in:
            name, call.waits_in = call.waits_in, ""
            return [Suspend(None, call.task, call.fence, [name])]
        if is_current and call.handler == "function" and rng.random() < 0.3:
            undo = NewTask(_HANDLERS[0], b"{}", tenant=self.tables.shards[row.shard].tenant)
            wait = StepWait(f"undo {next(self.tokens)}", "undo", undo.handler, polls=True)
            return [WatchStep(None, call.task, call.fence, wait, undo)]
        if is_current and call.handler == "function" and rng.random() < 0.5:
            call.waits_in = f"step {next(self.tokens)}"
            if rng.random() < 0.5:
                return [WatchStep(None, call.task, call.fence, StepWait(call.waits_in, "sleep", seconds=0.5))]
            child = NewTask("child", b"{}", tenant=self.tables.shards[row.shard].tenant)
            return [WatchStep(None, call.task, call.fence, StepWait(call.waits_in, "call", "child"), child)]
        verdict = rng.choice([Verdict.SUCCEEDED] * 6 + [Verdict.FAILED, Verdict.GIVEN_UP, Verdict.TIMED_OUT])
        call.has_timed_out = verdict == Verdict.TIMED_OUT
        if not call.has_timed_out:
            self.calls.remove(call)
        report = Ended(call.task, call.fence, verdict, b"1", Failure("Error", ""), freed=not call.has_timed_out)
        return [ev.Reported(None, [report])]

    def advance(self, *, calm):
        rng = self.rng
        self.turn += 1
        self.now_us += rng.randint(0, 150_000)
        events = []
        for call in [call for call in self.calls if rng.random() < (0.1 if call.has_timed_out else 0.4)]:
            events += self.progress_of(call)
        while not calm and rng.random() < 0.3:
            events.append(self.submission())
        if not calm and rng.random() < 0.2:
            events.append(self.operation())
        fault = "" if calm or rng.random() > 0.06 else rng.choice(["before", "after"])
        self.commit(events, fault)
        if fault:
            self.met[f"crash {fault} a commit"] += 1
            self.crash()

    def commit(self, events, fault=""):
        starts = [ReadSteps(None, call.task, call.fence, "") for call in self.new_calls]
        self.new_calls = []
        launched = self.launch(*starts, *events)
        if fault == "before":
            return
        self.land(launched)
        self.record(launched.effects.commit)
        if fault == "after":
            return
        for token in sorted(self.replies.keys() & self.requests.keys()):
            (task,) = self.replies.pop(token)
            del self.requests[token]
            if task in self.entries:
                self.entries[task].acknowledged = self.turn
        works, self.works = self.works, []
        for work in works:
            self.begin(work.handler, work.attempts[0])

    def record(self, commit):
        """Note the tasks that a durable commit has added or finished."""
        for new, began in self.requests.values():
            if new.id and new.id not in self.keys:
                self.keys[new.id] = (new.tenant, new.order_key)
                self.entries[new.id] = Entry(self.keys[new.id], began)
        for task in commit.accepted:
            if task.body.durable is not None and task.body.durable.undoes:
                self.keys[task.id] = self.keys.get(task.body.durable.undoes)
                # Only a check of its own applies to the position of an undo.
                self.entries[task.id] = Entry(self.keys[task.id], began=0)
        for task in commit.replayed:
            self.met["replay"] += 1
            self.replayed.add(task.id)
            self.entries[task.id] = Entry(self.keys[task.id], self.began[task.id], self.turn)
        for task in [task for task in self.entries if task not in self.tables.live]:
            del self.entries[task]

    def begin(self, handler, attempt):
        durable = self.tables.live[attempt.task].body.durable
        owner = durable.parent if handler == "child" else attempt.task
        if handler != "child":
            self.check_start(attempt.task, durable and durable.undoes)
        call = Call(attempt.task, attempt.fence, handler, owner)
        self.calls.append(call)
        if handler == "function":
            self.new_calls.append(call)

    def check_start(self, task, undoes):
        entry = self.entries[task]
        self.met["start"] += 1
        for other_task, other in self.entries.items():
            if other.key == entry.key and other_task != task:
                assert not other.has_started, f"{task} starts before {other_task} has ended"
                assert other.acknowledged >= entry.began, f"{task} passes {other_task}"
        if entry.has_started:
            return
        for call in self.calls:
            assert self.keys[call.owner] != entry.key, f"{task} starts while {call} still runs"
        if undoes and undoes not in self.replayed and task not in self.replayed:
            self.met["undo"] += 1
            assert self.last_started[entry.key] == undoes, f"a task ran between {undoes} and its undo"
        else:
            self.last_started[entry.key] = task
        entry.has_started = True

    def crash(self):
        """Start another owner. The workers may survive, and a client may cancel a task in between."""
        self.requests.clear()
        self.new_calls = []
        if self.rng.random() < 0.3:
            self.visit()
            self.commit([self.submission(), self.operation()])
            while self.told:
                self.commit([])
        if self.rng.random() < 0.5:
            self.calls = []
        self.adopt_calls()

    def adopt_calls(self):
        """Keep the calls that the new owner must adopt: the current ones, and those of tasks that were cancelled."""
        live = self.tables.live
        facts = [(*key, json.loads(text)) for key, (text, _) in self.tables.facts.items()]
        self._die()
        self.core = self._core()
        keep_turns = calls_that_keep_turns(facts)
        survivors = []
        for call in self.calls:
            row = live.get(call.task)
            if row is not None and (row.state, row.fence) == (State.RUNNING, call.fence) and not call.has_timed_out:
                survivors.append(call)
            elif (call.task, call.fence) in keep_turns:
                self.met["adopted call that keeps a turn"] += 1
                survivors.append(call)
            else:
                outcome = self.tables.outcomes.get(call.task)
                was_cancelled = outcome and outcome.state == State.CANCELLED and outcome.fence == call.fence + 1
                assert not was_cancelled or call.handler == "child" or call.has_timed_out, f"{call} is not adopted"
        self.calls = survivors
        self.core.handover.adopt("default", [[(call.task, call.fence)] for call in survivors])

    def check_memory(self):
        for task in self.core.table.tasks.values():
            waits = task.body.turn is not None and task.body.turn.waits
            assert not waits or task.due_us or task.expires_us, f"{task.id} waits for its turn in memory"


def run(seed):
    """Check the order at every start of a call, and that all tasks end. Return what happened."""
    history = OrderKeys(seed)
    for _ in range(_TURNS):
        history.advance(calm=False)
        history.check_memory()
    for _ in range(_MOST_TURNS_TO_DRAIN):
        paused = [task.id for task in history.tables.live.values() if task.state == State.PAUSED]
        if paused:
            history.commit([ev.Act(None, "resume", ev.Scope("task", task)) for task in paused])
        history.advance(calm=True)
        if not (history.tables.live or history.calls or history.told):
            break
    assert not history.tables.live, f"these tasks wait for ever: {list(history.tables.live)}"
    assert not [key for collection, key in history.tables.records if collection == QUEUES], "a queue is not empty"
    return +history.met
