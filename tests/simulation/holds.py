"""Seeded histories of batches with caps, under a quota, with provider faults, crashes, pauses and replays."""

from collections import Counter
from random import Random

from tests.unit.scheduler.core.dispatch.model_job import MODEL, Job
from wsaios.kernel.batches.batch_definition import stop_of
from wsaios.kernel.costs.usage import Cap, Spend
from wsaios.kernel.ports.engine import Cause, Ended, Verdict
from wsaios.kernel.ports.events import Act, DefineBatch, Reported, Scope, SetQuotas
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Failure, NewTask

ROW_TOKENS = 100
_FAULTS = {
    Cause.OUTAGE: Verdict.FAILED,
    Cause.ACCOUNT: Verdict.FAILED,
    Cause.OVERLOAD: Verdict.REFUSED,
    Cause.REQUEST: Verdict.GIVEN_UP,
}


class History(Job):
    """Three batches of one model. `paid` counts the answers by batch; those in flight at a crash never arrive."""

    def __init__(self, seed):
        self.rng = rng = Random(seed)
        super().__init__(0, handler=MODEL, slots=rng.choice([1, 4, 16]))
        self.quotas = {"*": Cap(rng.randint(5, 150) * ROW_TOKENS, None, "month")}
        self.step(SetQuotas(self.quotas))
        self.paid, self.budgets, self.fault = Counter(), {}, None
        for _ in range(3):
            budget = rng.randint(1, 80) * ROW_TOKENS
            options = {"on_stop": rng.choice(["fail", "pause"]), "outage_timeout_s": rng.choice([2, 600])}
            self.budgets[self.add(rng.randint(1, 70), NewTask(MODEL, b""), token_budget=budget, **options)] = budget

    def act_on(self, verb, batch):
        self.ask(lambda token: Act(token, verb, Scope("batch", batch)))

    def disturb(self):
        draw = self.rng.random()
        if draw < 0.06:
            self.fault = self.rng.choice([*_FAULTS, None, None, None])
        elif draw < 0.08:
            self.restart()
        elif draw < 0.14:
            self.act_on(self.rng.choice(["pause", "resume", "resume", "replay"]), self.rng.choice(list(self.budgets)))

    def _core(self):
        core = super()._core()
        core.cycle.caps.set_quotas(SetQuotas(getattr(self, "quotas", {})))
        return core

    def advance(self):
        """End some calls, or let a second pass."""
        self.rng.shuffle(self.works)
        ending, self.works = self.works[:3], self.works[3:]
        self.now_us += 100_000 if ending else 1_000_000
        self.step(Reported(None, [self.answer(attempt) for work in ending for attempt in work.attempts]))
        assert (self.core.wake_us() or self.now_us + 1) > self.now_us

    def answer(self, attempt):
        if self.fault is not None:
            return Ended(attempt.task, attempt.fence, _FAULTS[self.fault], failure=Failure("E", ""), cause=self.fault)
        self.paid[attempt.batch] += 1
        return Ended(attempt.task, attempt.fence, Verdict.SUCCEEDED, b"1", spend=Spend(1, 0, 0, ROW_TOKENS))


def run(seed):
    """Check that no cap is passed by two calls, and that every row is paid for once in the end. Return the rows."""
    history = History(seed)
    for _ in range(200):
        history.disturb()
        history.advance()
        assert history.paid.total() * ROW_TOKENS < history.quotas["*"].tokens + 2 * ROW_TOKENS
        assert all(history.paid[batch] * ROW_TOKENS < most + 2 * ROW_TOKENS for batch, most in history.budgets.items())
    history.fault = None
    history.step(SetQuotas({}))
    for batch in history.budgets:
        history.step(DefineBatch(None, batch, {"token_budget": 10**9}))
        history.act_on("resume", batch)
        history.act_on("replay", batch)
    for _ in range(500):
        history.advance()
    for batch in map(history.ledger.reads().batch, history.budgets):
        assert batch.ended.get(State.SUCCEEDED) == batch.rows == history.paid[batch.id]
        assert stop_of(batch.meta) is None
    return history.paid.total()
