"""Store the jobs (batches at a provider's batch API), reserve their cost under the caps, and apply their results."""

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from wsaios.definitions.provider_batch_options import NEEDS_ANSWER_LIMIT
from wsaios.kernel import provider_batch as pb
from wsaios.kernel.accounts import lineage_in
from wsaios.kernel.answer_index import IndexEntry
from wsaios.kernel.batch_definition import Stop
from wsaios.kernel.cascade import CASCADE
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.engine import Ended, Report, Returned, Verdict
from wsaios.kernel.ports.events import ActOnJob
from wsaios.kernel.ports.job_actions import (
    Admission,
    AdoptRows,
    OpenJob,
    ReportRows,
    RowSize,
    StartOnline,
    StopSending,
    UpdateJob,
    WantRows,
)
from wsaios.kernel.ports.ledger import RecoveryState
from wsaios.kernel.prices import BATCH_TIER
from wsaios.kernel.record import RecordChange
from wsaios.kernel.reuse import AWAITED_JOBS
from wsaios.kernel.task import Shard
from wsaios.kernel.usage import NOTHING, Cap, Charge, Spend
from wsaios.scheduler.core.dispatch.cycle import DispatchCycle
from wsaios.scheduler.core.dispatch.online_pace import pace_of, store_pace
from wsaios.scheduler.core.dispatch.provider_rows import at_provider
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.kept_answers import KeptAnswers
from wsaios.scheduler.core.tasks.measured_rows import measure, measured_of
from wsaios.scheduler.core.tasks.reports import Reports
from wsaios.scheduler.core.tasks.reuse import answered_entry

_MAX_SHOWN: Final = 50
_NO_LIMIT: Final = Stop("provider_batch", f"{NEEDS_ANSWER_LIMIT}; set the parameter max_tokens")


class ProviderJobs:
    """Handles the requests of the provider lane, which sends rows to providers' batch APIs and collects the results.

    Attributes:
        adopts: Whether an earlier core left open jobs, or rows at a provider, which this core must continue to track.
    """

    def __init__(
        self,
        table: TaskTable,
        cycle: DispatchCycle,
        reports: Reports,
        kept: KeptAnswers,
        opening: RecoveryState,
        *,
        recover: bool,
    ) -> None:
        self._table = table
        self._cycle = cycle
        self._rows = cycle.provider_rows
        self._reports = reports
        self._kept = kept
        self._rows.load(opening.facts)
        self._inherited = [(task.id, task.fence) for task in opening.running if at_provider(task)]
        self.adopts = recover and bool(self._inherited or self._rows.jobs)

    def act(self, event: ActOnJob) -> None:
        """Carry out a request of the provider lane, such as opening a job. The reply is sent after the commit."""
        reply: object = None
        match action := event.action:
            case WantRows():
                reply = self._rows.want(action)
            case StartOnline():
                self._rows.on_trial.add((action.batch, action.handler))
            case OpenJob():
                reply = self._open(action.job, action.rows)
            case UpdateJob():
                self._update(action)
            case ReportRows():
                self._reports.take(action.reports)
            case AdoptRows():
                inherited = self._inherited
                self._inherited = []
                self._give_back(ref for ref in inherited if ref not in action.refs)
            case StopSending():
                self._stop(action)
        self._table.reply(event.token, reply)

    def _open(self, job: pb.Job, rows: Sequence[RowSize]) -> Admission:
        cycle = self._cycle
        shard = _shard_of(job)
        if job.token in self._rows.jobs:
            # The request is repeated because its commit seemed to fail.
            self._rows.inherited_jobs.discard(job.token)
            self._update(UpdateJob(job, close=True))
        live = [at for at, row in enumerate(rows) if self._rows.is_live(row.ref)]
        spec = self._table.executor.handlers.get(job.handler)
        batch = self._table.batches.get(job.batch)
        if not live or batch is None:
            return Admission(None, [], [])
        left = cycle.caps.left(shard)
        # Once other calls have been paid for, a stop would waste them, so answers without a limit are measured instead.
        is_first = job.handler == batch.handler and CASCADE not in batch.meta
        if left and is_first and any(rows[at].output_tokens is None for at in live):
            cycle.stops.stop(batch, _NO_LIMIT)
        if spec is None or not cycle.may_send(job.batch, job.tenant, job.handler) or cycle.caps.above.explain(shard):
            self._give_back(rows[at].ref for at in live)
            return Admission(None, [], [])
        count, total, margin = (0, NOTHING, 0) if left is None else self._fitting(job, [rows[at] for at in live], left)
        if not count:
            return Admission(None, [], live)
        job = replace(
            job,
            rows=count,
            input_tokens=sum(rows[at].input_tokens for at in live[:count]),
            reserved_tokens=total.tokens - margin if left or rows[live[0]].output_tokens is not None else 0,
            reserved_nanocost=total.nanocost,
            margin_tokens=margin,
            lineage=lineage_in(batch.meta),
            attachments=max(rows[at].attachments for at in live[:count]),
            attached_bytes=max(rows[at].attached_bytes for at in live[:count]),
        )
        self._update(UpdateJob(job))
        tasks = self._rows.job_tasks[job.token] = {rows[at].ref[0] for at in live[:count]}
        self._table.commit.entries += [
            IndexEntry(job.batch, task, job.handler, job=job.token) for task in sorted(tasks)
        ]
        return Admission(job, live[:count], live[count:])

    def _fitting(self, job: pb.Job, rows: Sequence[RowSize], left: Sequence[Cap]) -> tuple[int, Spend, int]:
        """Return how many rows fit into what is `left` of the caps, what they reserve, and its `margin_tokens`."""
        table = self._table
        total = NOTHING
        margin = 0
        price = table.executor.handlers[job.handler].price
        measured = measured_of(table.batches[job.batch], job.handler)
        own = [other for other in self._rows.jobs.values() if (other.batch, other.handler) == (job.batch, job.handler)]
        sent = sum(other.rows - other.settled for other in own)
        others = self._rows.reserved(job.batch) or NOTHING
        for count, row in enumerate(rows):
            trusted = measured.covers(sent + count)
            read, written = measured.margin(row, trusted=trusted) if left else (0, 0)
            # Bounds are far too high, so they leave half of a cap to the tenant's other work.
            is_bound = (read or written) and not trusted and (sent or count)
            if any(cap.reached(total + total + others if is_bound else total) for cap in left):
                return count, total, margin
            margin += read + written
            read = read + row.input_tokens
            written = written + (row.output_tokens or 0)
            charge = Charge(job.handler, read, written, service_tier=BATCH_TIER)
            nanocost = price.most_nanocost(charge, table.now_us) if price is not None and left else 0
            total += Spend(tokens=read + written, nanocost=nanocost)
        return len(rows), total, margin

    def _update(self, update: UpdateJob) -> None:
        job = update.job
        commit = self._table.commit
        if update.close:
            self._rows.jobs.pop(job.token, None)
            self._rows.job_tasks.pop(job.token, None)
            commit.records.append(RecordChange(pb.JOB_ROWS, job.token, None))
        else:
            self._rows.jobs[job.token] = job
        commit.facts.append((pb.JOBS, job.token, None if update.close else msgspec.to_builtins(job)))
        commit.records += update.records
        self._show(job, hide=update.close and not job.id)
        if job.margin_tokens and update.reports and (batch := self._table.batches.get(job.batch)) is not None:
            measure(batch, job, update.reports)
            self._table.touch_batch(batch)
        self._apply(job, update.reports)

    def _apply(self, job: pb.Job, reports: Sequence[Report]) -> None:
        for report in reports:
            if type(report) is Ended and not self._rows.is_live((report.task, report.fence)):
                # Its task was cancelled or paused, but the answer was paid for.
                spend = report.spend and self._reports.spending.record_obsolete(
                    _shard_of(job), job.lineage, report, report.spend
                )
                if report.verdict == Verdict.SUCCEEDED:
                    self._kept.keep(job.handler, report, spend)
                    self._table.commit.entries.append(answered_entry(job.batch, job.handler, report, is_result=False))
        self._reports.take([report for report in reports if self._rows.is_live((report.task, report.fence))])  # type: ignore[union-attr]

    def _show(self, job: pb.Job, *, hide: bool) -> None:
        batch = self._table.batches.get(job.batch)
        if batch is None:
            return
        shown = {view["token"]: view for view in batch.meta.get(pb.SHOWN, ())}
        shown[job.token] = msgspec.to_builtins(pb.ProviderBatchView(job.token, job.id, job.state, job.rows, job.done))
        if hide:
            del shown[job.token]
        closed = [token for token in shown if token not in self._rows.jobs]
        for token in closed[: max(0, len(shown) - _MAX_SHOWN)]:
            del shown[token]
        batch.meta[pb.SHOWN] = list(shown.values())
        self._table.touch_batch(batch)

    def _stop(self, action: StopSending) -> None:
        table = self._table
        batch = self._table.batches.get(action.batch)
        tokens = {job.token for job in self._rows.jobs.values() if job.batch == action.batch}
        if action.cannot_collect:
            for other in list(table.batches.values()):
                if not tokens.isdisjoint(other.meta.get(AWAITED_JOBS, ())):
                    self._cycle.stops.stop(other, action.stop)
        if batch is None:
            return
        if not action.no_api or action.handler == batch.handler:
            self._cycle.stops.stop(batch, action.stop)
            return
        pace = pace_of(batch)
        pace.no_api = sorted({*pace.no_api, action.handler})
        store_pace(table, batch, pace)
        message = "a model's server has no batch API, so its rows are sent directly"
        table.warn(message, batch=encode(batch.id, "batch"), handler=action.handler)

    def _give_back(self, refs: Iterable[pb.Ref]) -> None:
        self._reports.take([Returned(*ref) for ref in refs if self._rows.is_live(ref)])


def _shard_of(job: pb.Job) -> Shard:
    return Shard(0, "", job.tenant, job.handler, job.batch, "")
