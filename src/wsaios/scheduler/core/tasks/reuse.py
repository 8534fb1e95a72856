"""Look up each row of a batch in the index of answers before it calls a model, and record the answer that it gets."""

from typing import Final

import msgspec
from msgspec.structs import replace

from wsaios.kernel.answer_index import Completion, IndexEntry, Origin
from wsaios.kernel.batch_definition import DEFINITION, Stop, definition_of
from wsaios.kernel.cascade import Place
from wsaios.kernel.codec.text import storable
from wsaios.kernel.ids import encode
from wsaios.kernel.limit import MANY
from wsaios.kernel.parked import Parked
from wsaios.kernel.ports.engine import Ended
from wsaios.kernel.ports.events import Act, IndexEarlier, LookedUp
from wsaios.kernel.prompt_counts import may_prove_cut, note_prompt
from wsaios.kernel.provider_batch import SHOWN
from wsaios.kernel.reuse import (
    ANSWERED_BY,
    CACHED,
    ENDPOINT_SETS,
    REUSED,
    SOURCES,
    FoundRow,
    LookUp,
    Sources,
    model_and_server,
    model_in,
    split_serving,
)
from wsaios.kernel.states import State
from wsaios.kernel.task import Batch, Flag, HandlerSpec, Shard, Task
from wsaios.kernel.usage import NOTHING, PromptCount, Spend
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.core.dispatch.cycle import DispatchCycle
from wsaios.scheduler.core.dispatch.provider_rows import at_provider
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.awaited_jobs import AwaitedJobs
from wsaios.scheduler.core.tasks.cascade_hooks import CascadeHooks
from wsaios.scheduler.core.tasks.stages import Stages

LOOK_UP_ROWS: Final = 500
_FRONT_ROWS: Final = 16
"""How many rows at the front of a window are checked at a time for whether they have been looked up."""
_ROUND_BITS: Final = 32
_NO_ORIGIN: Final = Origin()


class Reuse:
    """Lets the rows of a model start only after a look-up, which gives each its entry and may give it an answer.

    A look-up holds for one round. A new round begins with each core, when a model changes, and when work is resumed,
    since other batches may have its answers by then. A batch has one look-up at a time, so that equal rows get
    different occurrence numbers.
    """

    def __init__(self, table: TaskTable, cycle: DispatchCycle, cascades: CascadeHooks) -> None:
        self._cascades = cascades
        self._table = table
        self._cycle = cycle
        self._stages = Stages(table)
        self._first_round = (table.epoch << _ROUND_BITS) + 1
        self._round = self._first_round + 1
        self._model_rounds: dict[str, int] = {}
        self._earlier_models: dict[str, str] = {}
        self._asked: dict[int, LookUp] = {}
        self._waiting: dict[int, set[int]] = {}
        self._full: set[int] = set()
        self._recorded: set[tuple[str, ...]] = set()
        self.awaited = AwaitedJobs(table, cycle)

    def recover(self) -> None:
        """Record the answers of the attempts that outlived the previous core, and go on waiting for jobs."""
        for task in self._table.tasks.values():
            if task.state == State.RUNNING and self._table.shards[task.shard].batch:
                task.looked_up = self._first_round
        self.awaited.recover()

    def registering(self, spec: HandlerSpec) -> None:
        """Note a handler's next spec. If it has another model, the calls in progress may get an answer of either."""
        before = self._table.executor.handlers.get(spec.name)
        if before is not None and before.fingerprints != spec.fingerprints:
            self._round += 1
            if split_serving(before.fingerprints)[0] != split_serving(spec.fingerprints)[0]:
                self._model_rounds[spec.name] = self._round
                self._earlier_models[spec.name] = model_and_server(before.fingerprints)

    def acted(self, event: Act) -> None:
        """Begin a new round if work is resumed or replayed."""
        self._round += event.verb in {"resume", "replay"}

    def rows_allowed(self, window: ShardWindow) -> int:
        """Return how many rows at the front of a batch's window may start, and request a look-up for the next ones."""
        shard = window.shard
        table = self._table
        spec = table.executor.handlers.get(shard.handler)
        batch = table.batches.get(shard.batch)
        if spec is None or not spec.fingerprints or batch is None:
            return MANY
        in_bulk = batch.meta.get(DEFINITION, {}).get("provider_batch")
        front = window.front(max(spec.batch_size, LOOK_UP_ROWS if in_bulk else _FRONT_ROWS))
        for count, task in enumerate(front):
            if task.looked_up != self._round and self._needs_look_up(batch, task):
                self._ask(window, batch, spec)
                return count if count >= spec.batch_size else 0
        return max(len(front), spec.batch_size)

    def look_ahead(self, window: ShardWindow) -> None:
        """Request a look-up for a window that has changed, even if its lane has no free slot."""
        cycle = self._cycle
        if (
            window.parked not in {Parked.UPLOADING, Parked.BATCH_STOPPED}
            and not cycle.held
            and cycle.allows(window.shard, window.lane)
        ):
            self.rows_allowed(window)

    def is_busy(self, batch: int) -> bool:
        """Return whether rows of a batch are being looked up, or are about to be."""
        return batch in self._asked or self.awaited.is_waking(batch)

    def run(self) -> None:
        """Let the rows go on that have waited for a job, or for room in the queue of their next stage."""
        if self.awaited.batches:
            self.awaited.run()
        for shard_id in sorted(self._full):
            if shard_id not in self._table.shards or self._has_room(self._table.shards[shard_id]):
                self._full.discard(shard_id)
                self._wake(shard_id)

    def take(self, event: LookedUp) -> None:
        """Apply a look-up. If it has failed, stop the batch, so that it does not pay for answers that may exist."""
        table = self._table
        look_up = event.look_up
        shard = look_up.shard
        batch = table.batches.get(look_up.shard.batch)
        table.reply(event.token)
        if self._asked.get(shard.batch) is not look_up:
            return
        del self._asked[shard.batch]
        if batch is not None and event.error:
            self._cycle.stops.stop(batch, Stop("reuse", event.error))
        elif batch is not None and look_up.round == self._round:
            for row in event.rows:
                task = table.tasks.get(row.task)
                if task is not None and task.state == State.READY and task.shard == shard.id:
                    self._apply(batch, look_up, task, row)
        for shard_id in sorted(self._waiting.pop(shard.batch, ())):
            self._wake(shard_id)

    def index_earlier(self, event: IndexEarlier) -> None:
        """Store the entries of an earlier release's rows, unless one has left its provider since it was read."""
        tasks = (self._table.tasks.get(entry.task) for entry in event.entries if entry.job)
        is_current = all(task is not None and at_provider(task) for task in tasks)
        if is_current:
            self._table.commit.entries += event.entries
        self._table.reply(event.token, is_current)

    def answered(self, task: Task, report: Ended) -> None:
        """Add the answer of a running row to its entry, if it is certain which model gave it."""
        shard = self._table.shards[task.shard]
        batch = self._table.batches.get(shard.batch)
        is_current = task.looked_up >= self._model_rounds.get(shard.handler, 0)
        if is_current or at_provider(task):
            entry = answered_entry(shard.batch, shard.handler, report, is_result=_gives_result(task))
            self._table.commit.entries.append(entry)
        self._note_origin(batch, report.origin)
        # A provider's batch keeps the model that it was sent to, which may be neither of the two.
        if batch is not None and not at_provider(task):
            self._note_model(batch, shard.handler, "" if is_current else self._earlier_models[shard.handler])
            spend = report.spend or NOTHING
            self._note_prompt(batch, task, report.origin or _NO_ORIGIN, 0 if spend.estimated else spend.input_tokens)

    def _note_prompt(self, batch: Batch, task: Task, origin: Origin, input_tokens: int) -> None:
        """Record what shows whether the server cuts prompts. `input_tokens` stands in if the origin has no count."""
        handler = self._table.shards[task.shard].handler
        tokens = origin.prompt_tokens or input_tokens
        if tokens > 0 and note_prompt(batch.meta, handler, origin, tokens):
            self._table.touch_batch(batch)
        if origin.prompt_tokens and may_prove_cut(batch.meta, prompt := PromptCount(handler, origin.endpoint, tokens)):
            task.body.spend = (task.body.spend or NOTHING) + Spend(longest_prompts=(prompt,))

    def _note_model(self, batch: Batch, handler: str, earlier: str = "") -> None:
        """Record in a batch that a handler's model has given it an answer: the present model, or the `earlier` one."""
        spec = self._table.executor.handlers.get(handler)
        model = earlier or (model_and_server(spec.fingerprints) if spec is not None else "")
        by_handler = batch.meta.get(ANSWERED_BY) or {}
        if model and model not in by_handler.get(handler, ()):
            batch.meta[ANSWERED_BY] = by_handler | {handler: [*by_handler.get(handler, ()), model]}
            self._table.touch_batch(batch)

    def _note_origin(self, batch: Batch | None, origin: Origin | None) -> None:
        if batch is not None and origin is not None and origin.shared and CACHED not in batch.meta:
            batch.meta[CACHED] = True
            self._table.touch_batch(batch)

    def _needs_look_up(self, batch: Batch, task: Task) -> bool:
        # A row that was taken out of a provider's batch keeps its entry, until its own answer has been looked for.
        return task.looked_up != self._round and not (task.body.flags & Flag.LEFT_AT_PROVIDER and SHOWN in batch.meta)

    def _ask(self, window: ShardWindow, batch: Batch, spec: HandlerSpec) -> None:
        table = self._table
        shard = window.shard
        if shard.id in self._full:
            return
        self._waiting.setdefault(batch.id, set()).add(shard.id)
        if batch.id in self._asked or self._cycle.stops.stopped(batch):
            return
        front = window.front(max(spec.batch_size, LOOK_UP_ROWS))
        tasks = [task.id for task in front if self._needs_look_up(batch, task)]
        definition = definition_of(batch.meta)
        expensive = table.executor.handlers.get(definition.expensive_handler)
        jobs = {token: self._cycle.provider_rows.jobs[token].origin for token in self.awaited.open_jobs(batch)}
        sources = msgspec.convert(batch.meta.get(SOURCES), Sources | None)
        self._asked[batch.id] = look_up = LookUp(shard, tasks, self._round, definition, spec, expensive, jobs, sources)
        table.effects.look_ups.append(look_up)
        self._record_endpoints(spec.fingerprints)

    def _record_endpoints(self, fingerprints: tuple[str, ...]) -> None:
        """Store which endpoints a model has, so that its entries are still found when it has others."""
        if fingerprints not in self._recorded:
            self._recorded.add(fingerprints)
            model = model_in(fingerprints)[0]
            ids = [endpoint.id for endpoint in split_serving(fingerprints)[1].endpoints]
            if len(ids) > 1:
                self._table.commit.facts.append((ENDPOINT_SETS, f"{model}/{'/'.join(ids):.400}", [model, ids]))

    def _wake(self, shard: int) -> None:
        executor = self._table.executor
        if (window := executor.windows.get(shard)) is not None:
            executor.touch(window)
            if window.parked is Parked.LOOKING_UP_ANSWERS:
                executor.unpark(window)

    def _has_room(self, shard: Shard) -> bool:
        """Return whether a reused answer can go on. Many at once would overflow a queue that rejects or drops rows."""
        queue = self._table.stage_counts.after(shard)
        return queue is None or queue.overflow == "wait" or queue.taken < queue.buffer

    def _apply(self, batch: Batch, look_up: LookUp, task: Task, row: FoundRow) -> None:
        task.body.flags &= ~Flag.AWAITS_JOB
        if row.entry is not None:
            self._table.commit.entries.append(row.entry)
        if row.source is None:
            if not (row.job and self.awaited.holds(batch, look_up.definition, task, row.job)):
                task.looked_up = self._round
                self._cascades.holds_looked_up(batch, task, row)
        elif task.body.then and not self._has_room(look_up.shard):
            self._full.add(task.shard)
        elif not self._cascades.holds_looked_up(batch, task, row):
            self._give(batch, look_up.shard, task, row)

    def _give(self, batch: Batch, shard: Shard, task: Task, row: FoundRow) -> None:
        """Complete a row's stage with a reused answer. Its history shows this as an attempt that took no time."""
        table = self._table
        body = task.body
        entry = row.entry
        source = row.source
        assert entry is not None and source is not None and source.completion is not None  # noqa: PT018
        ended = source.completion
        reason = f"reused the answer of {encode(source.task)}"
        is_result = _gives_result(task)
        cascade = body.cascade
        entry.token_limit = source.token_limit
        entry.data = b"" if is_result else row.result
        entry.completion = replace(ended, thinking="" if is_result else row.thinking)
        self._note_model(batch, shard.handler)
        input_tokens = ended.tokens - ended.output_tokens if ended.output_tokens else 0
        self._note_prompt(batch, task, ended.origin or _NO_ORIGIN, input_tokens)
        if entry.occurrence:
            self._note_origin(batch, ended.origin)
        if ended.origin is not None:
            table.note_answer(task, ended.origin)
        table.move(task, State.RUNNING, reason, fence=True)
        body.thinking = row.thinking or body.thinking
        body.spend = (body.spend or NOTHING) + Spend(
            truncated=int(ended.truncated),
            finish_reason=ended.finish_reason,
            cut_prompts=int(ended.cut_prompt),
            margin=ended.margin,
            label_warning=ended.label_warning,
        )
        body.flags |= Flag.STARTED
        table.stage_counts.add_incoming(shard, 1)
        if cascade is not None and self._cascades.succeeded(task, row.result):
            # The estimate of what a cheap model has saved is in proportion to its tokens.
            cascade.tokens = ended.tokens
            return
        if not body.flags & Flag.REUSED:
            body.flags |= Flag.REUSED
            batch.meta[REUSED] = batch.meta.get(REUSED, 0) + 1
        if cascade is None and shard.handler == batch.handler:
            self._cascades.bypass(batch, row.result)
        if body.then:
            self._stages.pass_on(task, row.result)
        else:
            table.close(task, State.SUCCEEDED, reason, result=row.result)


def answered_entry(batch: int, handler: str, report: Ended, *, is_result: bool) -> IndexEntry:
    """Return the change that adds an attempt's answer to its row's entry."""
    spend = report.spend or NOTHING
    thinking = "" if is_result else storable(report.thinking)
    output_tokens = 0 if spend.estimated else spend.output_tokens
    ended = Completion(
        spend.finish_reason,
        spend.truncated > 0,
        output_tokens,
        spend.tokens,
        thinking,
        cut_prompt=spend.cut_prompts > 0,
        origin=report.origin,
        margin=spend.margin,
        label_warning=spend.label_warning,
    )
    return IndexEntry(batch, report.task, handler, completion=ended, data=b"" if is_result else report.result)


def _gives_result(task: Task) -> bool:
    """Return whether the answer of a row's current model becomes the row's result."""
    cascade = task.body.cascade
    return not task.body.then and (cascade is None or cascade.place != Place.CHEAP)
