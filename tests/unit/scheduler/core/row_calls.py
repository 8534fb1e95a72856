"""A command's batch whose rows call a model, with the real core and index on a simulated ledger."""

import msgspec

from tests.unit.scheduler.rig import Rig
from wsaios.kernel.batches.batch_definition import BatchDefinition, put_definition, stop_of
from wsaios.kernel.costs.usage import Spend
from wsaios.kernel.functions.durable import StepWait
from wsaios.kernel.ports.durable_events import WatchStep
from wsaios.kernel.ports.engine import Cause, Ended, Verdict
from wsaios.kernel.ports.events import Act, DefineBatch, LookedUp, OpenBatch, Reported, Scope, SealBatch, StageRows
from wsaios.kernel.tasks.task import Batch, BatchState, Failure, HandlerSpec, LaneSpec, NewTask
from wsaios.scheduler.service.reuse.index import find_rows

MODEL = "model/chat"
OUTAGE_TIMEOUT_S = 30


class RowCalls(Rig):
    """The test acts as the rows' function and as the provider. Each event takes a millisecond."""

    def __init__(self):
        job = HandlerSpec("job", "default", reports_usage=True)
        super().__init__([LaneSpec("default", 100), job, HandlerSpec(MODEL, "default", fingerprints=("chat",))])
        self.paid = 0

    def add(self, texts, *, tenant="default", meta=(("reuses_calls", True),), **options):
        """Submit a row for each text, and return their running attempts."""
        meta = {"key": "plan", "stops_for_calls": True, **dict(meta)}
        holding = {"hold": True, "on_stop": "pause", "outage_timeout_s": OUTAGE_TIMEOUT_S}
        put_definition(meta, BatchDefinition(**holding | options))
        self.tenant = tenant
        self.batch = self.ask(lambda token: OpenBatch(token, Batch(0, BatchState.STAGING, "job", tenant, 0, meta=meta)))
        rows = [msgspec.json.encode({"text": text}) for text in texts]
        template = NewTask("job", b"", tenant=tenant)
        self.step(StageRows("rows", self.batch, template, rows), SealBatch("seal", self.batch))
        return self.started("job")

    def started(self, handler):
        """Return the attempts of a handler that have started since this was last called."""
        attempts = [attempt for work in self.works if work.handler == handler for attempt in work.attempts]
        self.works[:] = [work for work in self.works if work.handler != handler]
        return attempts

    def wait(self, seconds, *events):
        self.now_us += int(seconds * 1e6)
        self.step(*events)

    def begin_call(self, row, name, prompt):
        child = NewTask(MODEL, msgspec.json.encode({"prompt": prompt}), tenant=self.tenant)
        self.wait(0.001, WatchStep((row.task, name), row.task, row.fence, StepWait(name, "call", MODEL), child))

    def look_up(self):
        """Finish the look-ups, and return the calls that have been sent to the provider."""
        while self.answer_look_ups:
            look_up = self.answer_look_ups.pop(0)
            self.step(LookedUp("found", look_up, [row for row, _ in find_rows(self.ledger.reads(), look_up)]))
        return self.started(MODEL)

    def answer(self, call):
        self.paid += 1
        spend = Spend(1, 10, 50, 60, finish_reason="stop")
        self.report(Ended(call.task, call.fence, Verdict.SUCCEEDED, b"%d" % self.paid, spend=spend))

    def call(self, row, prompt, name="ask"):
        """Make a call that the provider answers with a new number, and return the answer that the row gets."""
        self.begin_call(row, name, prompt)
        for call in self.look_up():
            self.answer(call)
        return int(self.replies.pop((row.task, name)).result)

    def fail(self, attempt, cause=Cause.NONE, *, step=None):
        """Fail an attempt. A row fails with the exception of its `step`."""
        verdict = Verdict.FAILED if step is None else Verdict.GIVEN_UP
        steps = () if step is None else (step,)
        failure = Failure("HTTPError", "refused")
        self.report(Ended(attempt.task, attempt.fence, verdict, failure=failure, cause=cause, failed_steps=steps))

    def finish(self, *rows):
        for row in rows:
            self.report(Ended(row.task, row.fence, Verdict.SUCCEEDED, b"1"))

    def report(self, ended):
        self.wait(0.001, Reported(None, [ended]))

    def run_again(self, **options):
        """Replace the batch's options, as a repeated command does."""
        holding = {"hold": True, "on_stop": "pause"}
        self.wait(0.001, DefineBatch("defined", self.batch, holding | options, anew=True))

    def resume(self):
        self.wait(0.001, Act("resumed", "resume", Scope("batch", self.batch)))

    @property
    def stored(self):
        return self.ledger.reads().batch(self.batch)

    @property
    def stop(self):
        stop = stop_of(self.stored.meta)
        return stop and stop.reason
