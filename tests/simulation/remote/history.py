"""One seeded history of a remote lane: tasks and faults in turn, then a quiet time in which everything must end."""

import asyncio
from collections import Counter
from hashlib import sha256
from random import Random

from tests.doubles.ledger import CommitFault
from tests.doubles.ledger_store import Tables
from tests.simulation.lives import Lives
from tests.simulation.red import Check, Red, require
from tests.simulation.remote.broker import Broker
from tests.simulation.remote.nodes import LANE, SPECS, SchedulerNode, WorkerNode
from tests.simulation.remote.virtual_time import VirtualLoop
from tests.simulation.run import Result
from wsaios.engines.remote.capacity import ISOLATING_DEATHS
from wsaios.kernel.errors import WsaiosError
from wsaios.kernel.ports.events import Act, Scope, Submit
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import NewTask

TURNS = 60
_LEADER = ("kill_leader", "stop_leader", "pause_leader", "fail_commit")
_WORKER = ("kill_worker", "drain_worker", "cut_worker")
_MESSAGES = ("loss", "repeat", "delay")
SCENARIOS = {
    # Nothing here loses a worker, so no task may run twice.
    "adoption": (_LEADER, ("repeat",)),
    "workers": ((*_WORKER, "cancel"), _MESSAGES),
    "broker": (("reset_broker", "kill_leader", "cancel"), _MESSAGES),
    "everything": ((*_LEADER, *_WORKER, "reset_broker", "cancel"), _MESSAGES),
    # Only deadly tasks kill workers here, so no other task may fail.
    "poison": (("submit_deadly", "drain_worker", "drain_worker", "stop_leader", "fail_commit"), ("repeat",)),
    "failover": (("lose_commits", "lose_commits", "fail_commit", "drain_worker"), ("repeat",)),
}
MUST_BE_MET = {
    *(f"fault {name}" for name in SCENARIOS["everything"][0]),
    *(f"message {name}" for name in _MESSAGES),
    *("a worker was lost", "an attempt ends under a later leader", "a task runs again", "several rows in one call"),
    *("a lost attempt starts again", "accepted work is lost", "a change of leader is lost"),
    *("a deadly task fails", "an isolated task succeeds"),
    *("change RUNNING -> LOST", "change RUNNING -> CANCELLED", "change RUNNING -> READY"),
}
_MOST_KILLS = 20
"""Five deaths end a deadly task. Those of a draining worker, or while no scheduler runs, do not count."""
_QUIET_S = 600
_SETTLE_S = 20


class History:
    """A cluster, its faults and its checks. Each fault is a coroutine that returns once the fault is over."""

    def __init__(self, seed):
        self.rng, self.met, self.tables = Random(seed), Counter(), Tables()
        self.scenario = list(SCENARIOS)[seed % len(SCENARIOS)]
        self.broker = Broker(self.rng, self.met)
        self.lives = Lives(self.tables, lines_kept=1000)
        self.commits, self.trace = 0, sha256()
        self.runs = Counter()
        self._leader, self._changing = None, asyncio.Lock()
        self._workers, self._faults, self._tasks = [], [], []
        self._accepted, self._dispatched, self._started = [], {}, Counter()
        self._deadly, self._isolated = set(), set()
        # By attempt, how often the ledger has lost its start. Each loss allows one more start.
        self._lost_starts = Counter()
        self._failed = asyncio.get_running_loop().create_future()

    async def run(self, turns):
        """Play the history. Raises `Red`."""
        asyncio.get_running_loop().set_exception_handler(lambda _, context: self._fail(context.get("exception")))
        await asyncio.wait([self.spawn(self._play(turns)), self._failed], return_when=asyncio.FIRST_COMPLETED)
        if self._failed.done():
            raise self._failed.result()

    def spawn(self, coroutine):
        """Run a coroutine whose failure ends the history."""

        async def guarded():
            try:
                await coroutine
            except Exception as error:  # noqa: BLE001  # raised by `run`
                self._fail(error)

        self._tasks.append(asyncio.create_task(guarded()))
        return self._tasks[-1]

    def check(self, function):
        """Run a check that is called by the product, which would catch its error."""
        try:
            function()
        except Red as red:
            self._fail(red)

    def committed(self, commit):
        """Check a commit that the ledger has just applied."""
        self.commits += 1
        self.check(lambda: self.lives.committed(commit))
        for task in (*commit.accepted, *commit.updated):
            if task.state == State.RUNNING:
                self._dispatched.setdefault((task.id, task.fence), self._leader)
        for end in commit.ended:
            self.trace.update(f"{end.id} {end.fence} {end.state} {end.ended_us}".encode())
            by = self._dispatched.get((end.id, end.fence), self._leader)
            self.met["an attempt ends under a later leader"] += end.state == State.SUCCEEDED and by is not self._leader

    def started(self, work):
        """Check a call that a worker starts."""
        self.met["several rows in one call"] += len(work.attempts) > 1
        for attempt in work.attempts:
            if work.worker_deaths >= ISOLATING_DEATHS:
                self._isolated.add(attempt.task)
            if b"deadly" in attempt.payload:
                self._deadly.add(attempt.task)
                runs = self.runs[attempt.task]
                self.check(lambda n=runs: require(n < _MOST_KILLS, Check.DRAIN, "a task has killed {} workers", n))
            self.check(lambda it=attempt: self._check_start(work.handler, (it.task, it.fence)))

    def crash(self, node):
        """Kill the worker of a deadly task, and start another as a supervisor would."""
        if node in self._workers:
            self._workers.remove(node)
            self._add_worker()
        node.kill()

    def _check_start(self, handler, key):
        require(key in self._dispatched, Check.EFFECTS, "{} started, but was never committed as running", key)
        require(self._started[key] <= self._lost_starts[key], Check.ATTEMPT, "{} started twice", key)
        self.met["a lost attempt starts again"] += self._started[key] > 0
        self._started[key] += 1
        self.runs[key[0]] += 1
        if self.runs[key[0]] > 1:
            self.met["a task runs again"] += 1
            lost_starts = sum(count for (task, _), count in self._lost_starts.items() if task == key[0])
            require(handler != "once" or self.runs[key[0]] <= 1 + lost_starts, Check.ONCE, "{} is a second call", key)
            require(self.scenario != "adoption", Check.ATTEMPT, "{} is a second call, but no worker was lost", key)

    def _fail(self, error):
        if not self._failed.done():
            self._failed.set_result(error if isinstance(error, Red) else Red(Check.STEP, repr(error)))
            self._failed.result().__cause__ = None if isinstance(error, Red) else error

    async def _play(self, turns):
        faults, mishaps = SCENARIOS[self.scenario]
        for _ in range(3):
            self._add_worker()
        await self._take_over()
        # Until the first commit stores the ledger's identity, each leader seems to workers to own another ledger.
        await self._submit()
        self.broker.shares = {name: self.rng.choice((0, 0.02, 0.2)) for name in mishaps}
        for _ in range(turns):
            self.spawn(self._submit())
            if self.rng.random() < 0.3:
                name = self.rng.choice(faults)
                self.met[f"fault {name}"] += 1
                self._faults.append(self.spawn(getattr(self, f"_{name}")()))
            await asyncio.sleep(self.rng.expovariate(1.5))
        await asyncio.gather(*self._faults)
        self.broker.shares = {}
        await self._check_end()

    async def _check_end(self):
        for _ in range(_QUIET_S // _SETTLE_S):
            busy = bool(self.tables.live)
            await asyncio.sleep(_SETTLE_S)
            if not busy and not self.tables.live:
                break
        left = [(task.id, task.fence, State(task.state).name) for task in self.tables.live.values()]
        require(not left, Check.DRAIN, "{} have not ended", left)
        self.lives.all(self._accepted, set())
        for end in self.tables.outcomes.values():
            require(end.state != State.FAILED or end.failure.kind == "Poison", Check.OUTCOME, "{} failed", end)
            if self.scenario == "poison":
                failed = end.state == State.FAILED
                require(failed == (end.id in self._deadly), Check.OUTCOME, "the wrong task was blamed: {}", end)
                self.met["a deadly task fails"] += failed
                self.met["an isolated task succeeds"] += end.state == State.SUCCEEDED and end.id in self._isolated
        free, slots = self._leader.lanes.engine.capacity()[LANE], sum(node.slots for node in self._workers)
        taken = self._leader.loop.core.executor.slots.taken()
        require((free, taken) == (slots, 0), Check.SLOTS, "{} of {} slots are free, and {} taken", free, slots, taken)

    async def _ask(self, event_of):
        """Return the leader's answer, or None if there is none."""
        if not self._leader.loop.running():
            return None
        answer = asyncio.get_running_loop().create_future()
        self._leader.loop.post(event_of(answer))
        try:
            return await answer
        except WsaiosError:
            return None

    async def _submit(self):
        tasks = [NewTask(self.rng.choice(list(SPECS)), b"{}", lane=LANE)] * self.rng.randint(1, 6)
        ids = await self._ask(lambda answer: Submit(answer, tasks))
        self._accepted += ids or ()

    async def _submit_deadly(self):
        task = NewTask("echo", b'{"deadly":true}', lane=LANE)
        self._accepted += await self._ask(lambda answer: Submit(answer, [task])) or ()

    async def _cancel(self):
        if running := [task.id for task in self.tables.live.values() if task.state == State.RUNNING]:
            await self._ask(lambda answer: Act(answer, "cancel", Scope("task", self.rng.choice(running)), "a fault"))

    async def _outage(self):
        await asyncio.sleep(self.rng.uniform(0, self.rng.choice((1, 12))))

    async def _take_over(self):
        self.tables.owner, self._leader = "", SchedulerNode(self)
        await self._leader.lifecycle.start("a leader")

    async def _replace_leader(self):
        """Freeze the leader's messages and commits until its successor has started, and return the old one."""
        async with self._changing:
            old = self._leader
            old.thread.stalled = True
            # For a while it hears outcomes that it cannot commit.
            await asyncio.sleep(self.rng.choice((0, 2)))
            old.end.cut()
            await self._outage()
            await self._take_over()
        return old

    async def _kill_leader(self):
        old = await self._replace_leader()
        old.thread.stalled = False
        await old.lifecycle.stop()

    async def _pause_leader(self):
        old = await self._replace_leader()
        await self._outage()
        old.end.heal(late=True)
        await self._outage()
        old.thread.stalled = False
        await old.lifecycle.stop()

    async def _stop_leader(self):
        async with self._changing:
            await self._leader.lifecycle.stop()
            await self._outage()
            await self._take_over()

    async def _fail_commit(self):
        self._leader.ledger.fail_next(self.rng.choice(list(CommitFault)))

    async def _lose_commits(self):
        """Fail over to a replica that lags. It may also lack the last change of leader."""
        async with self._changing:
            replica = self.tables.snapshot()
            if self.rng.random() < 0.2:
                self.met["a change of leader is lost"] += 1
                await self._leader.lifecycle.stop()
                await self._take_over()
            await asyncio.sleep(self.rng.uniform(0, 3))
            old = self._leader
            is_replaced = replica["epoch"] != self.tables.epoch or self.rng.random() < 0.3
            self._roll_back(replica)
            old.ledger.disconnect(for_good=is_replaced)
            if is_replaced:
                old.end.cut()
                await old.lifecycle.stop()
                await self._take_over()
            # The simulated ledger has no lease, so only a commit makes the leader notice.
            await self._submit()

    def _roll_back(self, replica):
        self.tables.restore(replica)
        self.lives = Lives(self.tables, lines_kept=1000)
        fences = {task.id: task.fence for task in self.tables.tasks()}
        self._lost_starts.update((task, fence) for task, fence in self._dispatched if fence > fences.get(task, 0))
        self.met["accepted work is lost"] += sum(task not in fences for task in self._accepted)
        self._accepted[:] = [task for task in self._accepted if task in fences]

    def _add_worker(self):
        self._workers.append(WorkerNode(self, f"w{len(self._tasks)}"))

    def _replace_worker(self):
        node = self._workers.pop(self.rng.randrange(len(self._workers)))
        self._add_worker()
        return node

    async def _kill_worker(self):
        self._replace_worker().kill()

    async def _drain_worker(self):
        node = self._replace_worker()
        node.worker.drain(self.rng.choice((0.5, 30)))
        await node.running

    async def _cut_worker(self):
        node = self.rng.choice(self._workers)
        node.end.cut()
        await self._outage()
        if node in self._workers:
            node.end.heal(late=self.rng.random() < 0.5)

    async def _reset_broker(self):
        self.broker.reset()
        await self._outage()
        self.broker.up = True


def simulate(seed, turns=TURNS):
    """Run a seed to its end. Raises `Red`."""

    async def run():
        history = History(seed)
        await history.run(turns)
        met = history.met + Counter({f"change {a.name} -> {b.name}": n for (a, b), n in history.lives.changes.items()})
        counts = history.commits, len(history.lives.known), history.runs.total()
        return Result(seed, history.scenario, history.trace.hexdigest(), *counts, dict(met))

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(run())


def missing(results):
    """Return what must happen in a run of many seeds, but did not."""
    return sorted(name for name in MUST_BE_MET if not any(result.met.get(name) for result in results))


def attempt(turns, seed):
    """As `simulate`, but return a failure as text, with the command that repeats it."""
    try:
        return simulate(seed, turns)
    except Red as red:
        return (
            f"seed {seed} is red: {red}\nreplay it: python -m tests.simulation --remote --seed {seed} --steps {turns}"
        )
