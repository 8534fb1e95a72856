"""Seeded histories of random trees of tasks, batches, runs and goals, with caps, kills and cancellations.

The history keeps its own record of what started what, and the provider's bill. Every call costs 1.
"""

from collections import Counter
from random import Random

from tests.simulation.purpose import FiveComponents
from tests.unit.scheduler.rig import Rig
from wsaios.definitions.batch_definitions import with_definition
from wsaios.kernel.costs.accounts import ACCOUNTS, prefix_of, statement_of
from wsaios.kernel.costs.usage import BILLION, BY_BATCH, Spend, Subtotal
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.policy import Ordering
from wsaios.kernel.ports import events as ev
from wsaios.kernel.ports.components import PROGRESS, Changes, CoreComponents, by_component, load
from wsaios.kernel.ports.engine import Ended, SlotReleased, Verdict
from wsaios.kernel.tasks.task import Batch, BatchState, Failure, HandlerSpec, LaneSpec, NewTask
from wsaios.kernel.workflows.run import NewRun, RunState
from wsaios.scheduler.core.assemble import assemble
from wsaios.scheduler.core.dispatch.spending.account_book import records_of, total_of
from wsaios.scheduler.core.state.working_set import is_over
from wsaios.sdk.workflows import plan_in

MODEL, NODE, ACTION = "model/m", "node", "action"
CALL = Spend(1, 8, 2, 10, BILLION)
_DEPTH = 4
_NO_CAP = 1e6
_STEPS = [{"id": "a", "model": "m"}, {"id": "b", "handler": NODE}, {"id": "c", "model": "m", "depends_on": ["a"]}]
_PLAN = plan_in({"name": "flow", "steps": _STEPS})


class Trees(Rig):
    """One history. A handler starts work and may wait for it; a model answers, fails or times out, and is paid."""

    def __init__(self, seed):
        self.rng = Random(seed)
        handlers = [HandlerSpec(name, "default") for name in (MODEL, NODE, ACTION)]
        super().__init__((LaneSpec("default", self.rng.choice([1, 3, 12])), *handlers))
        self.parents, self.caps, self.cancelled = {}, {}, set()
        self.bill, self.met = Counter(), Counter()
        self.calls, self.nodes = [], []
        budget = self.rng.randint(1, 25)
        self.goal = self.goals.add("grow", cadence_s=1, budget={"cost": budget}, strategies=[{"actions": [ACTION]}])
        self.parents[self.goal], self.caps[self.goal] = None, budget
        self.step()

    def _core(self):
        opening, changes = self.ledger.open(self.now_us, "rig"), Changes(lambda: None)
        parts = FiveComponents(changes)
        load(parts, by_component(opening.facts))
        self.goals = parts.goals
        return assemble(
            opening, Ordering(), Random(1), specs=self.specs, components=CoreComponents(parts, changes, None)
        )

    def step(self, *events):
        effects = super().step(*events)
        works, self.works = self.works, []
        for work in works:
            self.begin(work.handler, work.attempts[0])
        return effects

    def begin(self, handler, attempt):
        name = encode(attempt.task)
        if name not in self.parents:
            step = self.ledger.reads().task_view(attempt.task).row.body.step
            parent = encode(attempt.batch, "batch") if attempt.batch else step and encode(step[0], "run")
            # The reply that names a new task arrives with its first attempt.
            self.parents[name] = parent or (self.goal if handler == ACTION else self.starting)
        if handler == MODEL:
            self.calls.append([attempt, False])
        else:
            self.nodes.append([attempt, None])

    def above(self, name):
        while name is not None:
            yield name
            name = self.parents[name]

    def check_new_calls(self):
        for call in self.calls:
            for name in () if call[1] else self.above(encode(call[0].task)):
                assert self.bill[name] < self.caps.get(name, _NO_CAP), f"a call started at the cap of {name}"
                assert name not in self.cancelled, f"a call started below the cancelled {name}"
            call[1] = True

    def start(self, parent):
        """Start a random piece of work, for the task `parent` or for a caller outside, and return its id."""
        rng, table = self.rng, self.core.table
        self.starting = parent and encode(parent)
        lineage = parent and table.lineages.below(table.tasks[parent])
        is_deep = len(list(self.above(self.starting))) >= _DEPTH
        kind = rng.choice(["task", "batch"] if is_deep else ["task", "task", "batch", "run"])
        handler = MODEL if is_deep or rng.random() < 0.4 else NODE
        cap = rng.randint(1, 12) if rng.random() < 0.5 and (kind, handler) != ("task", MODEL) else None
        new = NewTask(handler, b"{}", lineage=lineage)
        if kind == "task":
            new.max_cost = cap
            (number,) = self.ask(lambda token: ev.Submit(token, [new]))
        elif kind == "run":
            number = self.ask(lambda token: ev.StartRun(token, NewRun(_PLAN, "{}", max_cost=cap, lineage=lineage)))
        else:
            meta = with_definition({}, {"max_cost": cap} if cap else {}, new, lambda _: None)
            number = self.ask(
                lambda token: ev.OpenBatch(token, Batch(0, BatchState.STAGING, handler, "t", 0, meta=meta))
            )
            self.ask(
                lambda token: ev.StageRows(token, number, new, [b"{}"] * rng.randint(1, 9 if handler == MODEL else 2))
            )
            self.ask(lambda token: ev.SealBatch(token, number))
        name = encode(number, kind)
        self.parents[name] = self.starting
        self.caps.update({name: cap} if cap else {})
        self.check_new_calls()
        return name

    def has_ended(self, name):
        kind, table = name.partition("_")[0], self.core.table
        number = decode(name, kind)
        if kind == "run":
            return not self.core.runs.is_unfinished(number)
        if kind == "batch":
            return number not in table.batches or is_over(table.batches[number])
        return number not in self.ledger.tables.live

    def holds(self, attempt):
        task = self.core.table.tasks.get(attempt.task)
        return task is not None and task.fence == attempt.fence

    def report(self, report):
        self.step(ev.Reported(None, [report]))
        self.check_new_calls()

    def advance(self):
        """Answer some calls, and let the handlers start work or end."""
        rng = self.rng
        self.now_us += 200_000
        self.step()
        self.check_new_calls()
        for call in rng.sample(self.calls, min(2, len(self.calls))):
            self.calls.remove(call)
            self.bill.update(self.above(encode(call[0].task)))
            self.met["paid after a cancellation"] += not self.holds(call[0])
            verdict = rng.choice([Verdict.SUCCEEDED] * 6 + [Verdict.FAILED, Verdict.TIMED_OUT])
            self.report(Ended(call[0].task, call[0].fence, verdict, b"1", Failure("E", ""), spend=CALL))
        for node in list(self.nodes):
            attempt, children = node
            if children is None and self.holds(attempt):
                started = [self.start(attempt.task) for _ in range(rng.randint(1, 2)) if self.holds(attempt)]
                node[1] = started if rng.random() < 0.7 else []
                self.report(SlotReleased(attempt.task, attempt.fence))
            elif not self.holds(attempt) or all(map(self.has_ended, children)):
                self.nodes.remove(node)
                self.report(Ended(attempt.task, attempt.fence, Verdict.SUCCEEDED, b"1"))

    def disturb(self):
        draw, work = self.rng.random(), [name for name in self.parents if name != self.goal]
        if draw < 0.12:
            self.start(None)
        elif draw < 0.14:
            self.met["kills"] += 1
            self.calls, self.nodes = [], []
            self.restart()
        elif draw < 0.2 and (unfinished := [name for name in work if not self.has_ended(name)]):
            name = self.rng.choice(unfinished)
            kind = name.partition("_")[0]
            self.step(ev.Act(None, "cancel", ev.Scope(kind, decode(name, kind))))
            self.cancelled.add(name)
        self.check_new_calls()

    def raise_caps(self):
        """Raise the caps at which work has paused."""
        for name in [name for name in self.caps if name.startswith(("run", "batch")) and not self.has_ended(name)]:
            kind = name.partition("_")[0]
            number = decode(name, kind)
            if kind == "run" and self.core.runs.accounts.stopped.get(number) == name:
                assert self.ledger.tables.runs[number].state == RunState.PAUSED
                events = [ev.CapRun(None, number, _NO_CAP)]
            elif kind == "batch" and f"batch:{number}" in self.core.table.paused:
                events = [
                    ev.DefineBatch(None, number, {"max_cost": _NO_CAP}),
                    ev.Act(None, "resume", ev.Scope(kind, number)),
                ]
            else:
                continue
            assert self.bill[name] >= self.caps.pop(name)
            self.met[f"{kind} at its cap"] += 1
            self.step(*events)

    def total(self, name):
        """Return the cost that the ledger has for some work."""
        reads, kind = self.ledger.reads(), name.partition("_")[0]
        if kind == "goal":
            facts = self.ledger.reopen(self.now_us).facts
            return next((value.get("cost", 0) for part, key, value in facts if (part, key) == (PROGRESS, name)), 0)
        total = statement_of(reads.asked(records_of(ACCOUNTS, prefix_of(name))).records).below
        if kind == "batch":
            total += total_of(reads.asked(records_of(BY_BATCH, Subtotal.prefix(decode(name, kind)))))
        elif kind == "task":
            total += reads.task_view(decode(name)).row.body.spend or Spend()
        return total.nanocost / BILLION


def run(seed):
    """Check the caps and the cancellations at every call, and the totals at the end. Return what happened."""
    trees = Trees(seed)
    for _ in range(120):
        trees.disturb()
        trees.advance()
    trees.goals.finish(trees.goal)
    for _ in range(3000):
        trees.raise_caps()
        trees.advance()
        if not (trees.ledger.tables.live or trees.calls):
            break
    assert not trees.ledger.tables.live, "work waits for ever"
    for name in trees.parents:
        assert trees.total(name) == trees.bill[name], name
        # Two calls start before the cost of one is known.
        assert trees.bill[name] <= trees.caps.get(name, _NO_CAP) + 1, name
        trees.met[f"{name.partition('_')[0]} at its cap"] += trees.bill[name] >= trees.caps.get(name, _NO_CAP)
    trees.met["calls"] = sum(trees.bill[name] for name, parent in trees.parents.items() if parent is None)
    return +trees.met
