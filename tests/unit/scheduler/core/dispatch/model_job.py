"""A simulated batch of calls to one model."""

from collections import Counter

from tests.unit.scheduler.rig import NOW_US, Rig
from wsaios.definitions.batch_definitions import with_definition
from wsaios.kernel.batches.batch_definition import stop_of
from wsaios.kernel.ports.engine import Cause, Ended, Verdict
from wsaios.kernel.ports.events import Act, OpenBatch, Reported, Scope, SealBatch, StageRows
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Batch, BatchState, Failure, HandlerSpec, LaneSpec, NewTask

SLOTS = 4
CALL_US = 100_000


class Job(Rig):
    """A batch whose calls take 0.1 s each. `calls` counts them by row number."""

    def __init__(self, rows, *, size=1, timeout_s=600.0, options=None, handler="ask", slots=SLOTS, **definition):
        super().__init__((LaneSpec("default", slots), HandlerSpec(handler, "default", size, 10_000)))
        self.rows = {}
        self.stopped_s = None
        self.calls = Counter()
        if handler == "ask" and timeout_s is not None:
            definition = {"hold": True, "outage_timeout_s": timeout_s, "on_stop": "pause"} | definition
        self.batch = self.add(rows, NewTask(handler, b"", options=options), **definition)

    def add(self, rows, template, **definition):
        meta = with_definition({}, definition, template, lambda _: None)
        record = Batch(0, BatchState.STAGING, template.handler, template.tenant, 0, meta=meta)
        batch = self.ask(lambda token: OpenBatch(token, record))
        if rows:
            self.ask(lambda token: StageRows(token, batch, template, [b"{}"] * rows))
        self.ask(lambda token: SealBatch(token, batch))
        return batch

    def act(self, verb):
        return self.ask(lambda token: Act(token, verb, Scope("batch", self.batch)))

    @property
    def seconds(self):
        return (self.now_us - NOW_US) / 1e6

    @property
    def stop(self):
        return stop_of(self.ledger.reads().batch(self.batch).meta)

    @property
    def ended(self):
        return Counter(State(outcome.state).word for outcome in self.ledger.tables.outcomes.values())

    def run(self, answer):
        """Run until nothing more happens; `answer(row)` is the cause of a failure, or None for a success."""
        while self.works or self.core.wake_us() is not None:
            assert self.seconds < 3600
            works, self.works = self.works, []
            self.now_us = self.now_us + CALL_US if works else max(self.now_us, self.core.wake_us())
            self.step(Reported(None, [end for work in works for end in self.call(work, answer)]))
            self.stopped_s = self.stopped_s or (self.stop and self.seconds)

    def call(self, work, answer):
        rows = [self.rows.setdefault(each.task, len(self.rows)) for each in work.attempts]
        self.calls.update(rows)
        cause = next(filter(None, map(answer, rows)), None)
        if cause is None:
            return [Ended(each.task, each.fence, Verdict.SUCCEEDED, b"1") for each in work.attempts]
        verdict = Verdict.FAILED if len(rows) == 1 else Verdict.FAILED_TOGETHER
        verdict = Verdict.REFUSED if cause == Cause.OVERLOAD else verdict
        verdict = Verdict.GIVEN_UP if cause == Cause.REQUEST else verdict
        failure = Failure("Error", "from the provider")
        return [Ended(each.task, each.fence, verdict, failure=failure, cause=cause) for each in work.attempts]


MODEL = "model/chat"
