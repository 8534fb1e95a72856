"""Simulated work under one cap. Every row uses 100 tokens, which cost 0.1."""

from tests.unit.scheduler.rig import Rig
from wsaios.config.sections.prices import Price
from wsaios.definitions.batch_definitions import with_definition
from wsaios.kernel.costs.accounts import Lineage, put_lineage
from wsaios.kernel.costs.usage import Cap, Spend
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import (
    ActOnJob,
    OpenBatch,
    Reported,
    SealBatch,
    SetQuotas,
    StageRows,
)
from wsaios.kernel.ports.job_actions import OpenJob, RowSize, WantRows
from wsaios.kernel.providers.provider_batch import Job
from wsaios.kernel.tasks.task import Batch, BatchState, HandlerSpec, LaneSpec, ModelSpec, NewTask

MODEL = "model/chat"
ROW = Spend(1, 10, 90, 100, 100_000_000)


class SharedCap(Rig):
    def __init__(self):
        model = ModelSpec(embeds=False, batch_api=True)
        priced = HandlerSpec(MODEL, "default", model=model, price=Price(1000, 1000).price_list())
        super().__init__([LaneSpec("default", 100), priced, HandlerSpec("parent", "default", reports_usage=False)])
        self.lineage = None

    def cap(self, kind):
        """Put all later work under a cap with room for ten rows. Return the id of the batch or task that has it."""
        if kind == "tenant":
            self.step(SetQuotas({"*": Cap(1000)}))
            return None
        if kind == "batch":
            parent = self.add_batch("parent", 1, token_budget=1000)
        else:
            (parent,) = self.submit(NewTask("parent", b"{}", max_cost=1.0))
        self.take_attempts()
        names = (encode(parent, kind),)
        self.lineage = Lineage(names, names)
        return parent

    def add_batch(self, handler, rows, **definition):
        template = NewTask(handler, b"", lineage=self.lineage)
        meta = with_definition({}, definition, template, lambda _: None)
        put_lineage(meta, self.lineage)
        batch = self.ask(lambda token: OpenBatch(token, Batch(0, BatchState.STAGING, handler, "default", 0, meta=meta)))
        self.step(StageRows("rows", batch, template, [b"{}"] * rows), SealBatch("seal", batch))
        return batch

    def take_attempts(self):
        attempts = [(attempt.task, attempt.fence) for work in self.works for attempt in work.attempts]
        self.works.clear()
        return attempts

    def send_to_provider(self, rows, **definition):
        """Offer a new batch to the provider, and return how many of its rows the caps admit."""
        batch = self.add_batch(MODEL, rows, provider_batch=True, **definition)
        self.step(ActOnJob("want", WantRows(batch, MODEL, rows)))
        where = {"backend": "openai", "endpoint": None, "account": ""}
        job = Job(token=str(batch), batch=batch, tenant="default", handler=MODEL, **where)
        action = OpenJob(job, [RowSize(attempt, 10, 90) for attempt in self.take_attempts()])
        # The first try may only load the usage.
        self.step(ActOnJob("load", action))
        return len(self.ask(lambda token: ActOnJob(token, action)).admitted)

    def call(self, count, **options):
        return self.submit(*(NewTask(MODEL, b"{}", lineage=self.lineage, **options) for _ in range(count)))

    def pay(self):
        """Answer direct calls until no more start, and return their number."""
        calls = 0
        while attempts := self.take_attempts():
            calls += len(attempts)
            self.step(Reported(None, [Ended(*attempt, Verdict.SUCCEEDED, b"1", spend=ROW) for attempt in attempts]))
        return calls
