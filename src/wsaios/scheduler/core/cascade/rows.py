"""Move the rows of a cascade between its two models, and keep its counts.

Between its calls a row is held: it is pending in the shard of the expensive model, and its task body stores the cheap
model's answer, if there is one. A cheap answer that is kept is *respelled*: it is written as the expensive model writes
the same answer. The package's docstring describes the phases.
"""

from typing import Final

from msgspec.structs import replace

from wsaios.definitions.cascade_options import why_no_classifier
from wsaios.kernel.batches.batch_definition import definition_of
from wsaios.kernel.batches.prompt_counts import was_cut
from wsaios.kernel.codec.vectors import unpacked
from wsaios.kernel.costs.usage import NOTHING
from wsaios.kernel.models.cascade import WAITS, Cascade, CascadeRow, Place, cascade_of
from wsaios.kernel.models.model_kinds import EMBEDDING_MODEL
from wsaios.kernel.ports.model import UnusableAnswer
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import MODEL, Batch, Failure, Flag, NewTask, Shard, Task, kind_of
from wsaios.scheduler.core.cascade.answers import (
    Scored,
    answers_agree,
    label_in,
    may_learn_spelling,
    note_spelling,
    read_answer,
    respelled,
)
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.stages import Stages

_FAILURES_OF_ONE_ROW: Final = frozenset({UnusableAnswer.__name__, "SchemaMismatch"})
"""These failures say nothing about whether the cheap model can answer the other rows."""
_ERROR_CHARS: Final = 500


class CascadeRows:
    """Changes the state of single rows, and updates the counts of their cascade to match.

    Attributes:
        active: The batches whose cascade may have something left to do.
        changed: The batches in which a row was replayed. Their procedures must start again, because what they have read
            about the rows is out of date.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self._stages = Stages(table)
        self.active: set[int] = set()
        self.changed: set[int] = set()

    def hold(self, task: Task, row: CascadeRow) -> None:
        """Hold a ready row that has called no model."""
        task.body.cascade = row
        self._table.move(task, State.PENDING, WAITS)
        self._count_held(task, 1)

    def ask_cheap(self, task: Task, row: CascadeRow) -> None:
        """Let a held row call the cheap model."""
        batch, _ = self._batch_and_cascade(task)
        self._release(task, row, Place.CHEAP)
        shard = self._shard_for(task, f"{MODEL}{definition_of(batch.meta).cheap_model}")
        is_paused = task.state == State.PAUSED
        moved = self._table.transfer(task, shard, State(task.state) if is_paused else State.READY, "its turn has come")
        if not is_paused:
            self._table.executor.offer(moved, shard)

    def ask_expensive(self, task: Task, row: CascadeRow, reason: str) -> None:
        """Let a held row call the expensive model."""
        self._release(task, row, Place.EXPENSIVE)
        # What the cheap model wrote before its answer does not belong to the new answer.
        task.body.thinking = ""
        if task.state != State.PAUSED:
            self._table.move(task, State.READY, reason)
            self._table.executor.offer(task, self._table.shards[task.shard])

    def keep(self, task: Task, row: CascadeRow) -> None:
        """Finish a held row's first stage with its cheap answer. The history shows an attempt that took no time."""
        table = self._table
        (batch, cascade) = self._batch_and_cascade(task)
        reason = f"kept the answer of {definition_of(batch.meta).cheap_model}"
        self._release(task, row, Place.KEPT)
        cascade.kept += 1
        cascade.kept_tokens += cascade.tokens_of(row)
        result = respelled(cascade.spellings, row.answer.encode())
        row.answer = ""
        cascade.count(label_in(result))
        table.move(task, State.READY)
        table.move(task, State.RUNNING, reason, fence=True)
        if task.body.then:
            table.stage_counts.add_incoming(table.shards[task.shard], 1)
            self._stages.pass_on(task, result)
        else:
            table.close(task, State.SUCCEEDED, reason, result=result)

    def awaits_spelling(self, task: Task, row: CascadeRow) -> bool:
        """Return whether the expensive model may still show how it spells a held row's cheap answer."""
        batch, cascade = self._batch_and_cascade(task)
        return may_learn_spelling(cascade.spellings, row.answer.encode()) and not self._has_schema(batch)

    def succeeded(self, task: Task, result: bytes) -> bool:
        """Record the result of a running row.

        Return True if the result is from the cheap model. The row is then put on hold again and does not finish.
        """
        row = task.body.cascade
        assert row is not None
        if row.place == Place.CHEAP:
            batch, _ = self._batch_and_cascade(task)
            spend = task.body.spend or NOTHING
            scored = self._read_cheap(task, result)
            is_cut = spend.cut_prompts or any(was_cut(batch.meta, prompt) for prompt in spend.longest_prompts)
            # An answer that was cut off, or that is based on only a part of its prompt, is never kept.
            is_partial = spend.truncated or is_cut
            self._hold_again(task, row, Scored(error=scored.error) if is_partial else scored, "has answered")
            return True
        if row.place == Place.EXPENSIVE:
            self._record_expensive_answer(task, row, unpacked(result))
        return False

    def _record_expensive_answer(self, task: Task, row: CascadeRow, result: bytes) -> None:
        """Count an answer of the expensive model: as a training row, or by comparing it with the row's cheap answer."""
        batch, cascade = self._batch_and_cascade(task)
        spend = task.body.spend or NOTHING
        self.note_spelling(batch, cascade, result)
        # A row that already has its label has been counted, and must not be counted again.
        is_first_answer = not row.label
        if is_first_answer and cascade.labels is not None:
            row.label = label_in(result)
            row.cheap_label = label_in(row.answer.encode())
            cascade.count(row.label)
            self._table.touch_batch(batch)
        if row.training and is_first_answer and cascade.phase == "learning":
            row.label = label_in(result)
            cascade.trained += 1
            cascade.compare_costs(row, spend)
            self._table.touch_batch(batch)
        elif row.answer:
            row.agrees = answers_agree(row.answer, result, has_schema=self._has_schema(batch))
            row.answer = ""
            if row.confirms:
                cascade.confirmed += 1
            elif cascade.phase != "decided":
                cascade.sampled += 1
                cascade.agreed += row.agrees
            cascade.compare_costs(row, spend)

    def closing(self, task: Task, state: State, failure: Failure | None) -> bool:
        """Update the counts for a row that is about to finish, and return False.

        If it is the cheap model's call that failed, put the row on hold instead and return True. The row must then not
        finish, because the expensive model can still answer it.
        """
        row = task.body.cascade
        assert row is not None
        if row.place == Place.HELD:
            self._count_held(task, -1)
        elif row.place == Place.CHEAP and task.state == State.RUNNING and state in {State.FAILED, State.LOST}:
            error = f"{failure!s:.{_ERROR_CHARS}}"
            concerns_all_rows = failure is not None and failure.kind not in _FAILURES_OF_ONE_ROW
            self._hold_again(task, row, Scored(error=error if concerns_all_rows else ""), f"has failed ({error})")
            return True
        return False

    def replayed(self, task: Task) -> None:
        """Update the counts for a replayed row.

        It continues at the model, or on hold, where it was when it finished.
        """
        assert task.body.cascade is not None
        self._count_held(task, int(task.body.cascade.place == Place.HELD))
        self.changed.add(self._table.shards[task.shard].batch)

    def note_spelling(self, batch: Batch, cascade: Cascade, result: bytes) -> None:
        """Note how the expensive model spells an answer, as long as a cheap one may still be kept."""
        if (cascade.held or cascade.phase == "starting") and not self._has_schema(batch):
            note_spelling(cascade.spellings, result)
            self._table.touch_batch(batch)

    def _read_cheap(self, task: Task, result: bytes) -> Scored:
        """Return the answer in the cheap model's result. A vector has none, and stays in the index of answers."""
        batch, cascade = self._batch_and_cascade(task)
        spec = self._table.executor.handlers.get(self._table.shards[task.shard].handler)
        if spec is None or kind_of(spec) is not EMBEDDING_MODEL:
            return read_answer(unpacked(result))
        reason = why_no_classifier(spec, has_labels=definition_of(batch.meta).labels is not None)
        # An embedding model is of use only if a classifier can be trained on its vectors.
        cascade.learns = not reason
        return Scored(error=str(reason))

    def _hold_again(self, task: Task, row: CascadeRow, scored: Scored, outcome_text: str) -> None:
        """Record the cheap model's answer or failure and its cost, and put the row on hold again."""
        table = self._table
        body = task.body
        (batch, cascade) = self._batch_and_cascade(task)
        cheap_shard = table.shards[task.shard]
        spend = body.spend or NOTHING
        cascade.asked += 1
        cascade.cheap_nanocost += spend.nanocost - row.nanocost
        cascade.cheap_unpriced |= spend.unpriced > 0
        # Discard an answer that arrives after the cutoff was chosen, because the agreement guarantee does not cover it.
        row.answer, row.score, row.error = Scored() if cascade.phase == "decided" else scored
        row.place = Place.HELD
        row.asked = True
        row.tokens = spend.tokens
        row.nanocost = spend.nanocost
        if spend.truncated or spend.cut_prompts:
            # These two describe the cheap answer, which is discarded. They must not mark the row's final answer.
            body.spend = replace(spend, truncated=0, cut_prompts=0)
        table.stage_counts.add_incoming(cheap_shard, -1)
        reason = f"{cheap_shard.handler} {outcome_text}; {WAITS}"
        table.transfer(task, self._shard_for(task, batch.handler), State.PENDING, reason)
        self._count_held(task, 1)

    def _release(self, task: Task, row: CascadeRow, place: int) -> None:
        """End the hold of a row, which goes to `place`. A paused row gets there when it is resumed."""
        row.place = place
        if place == Place.EXPENSIVE:
            # The flag says that the cheap model's answer lacked a field, but the row does not keep that answer.
            task.body.flags &= ~Flag.OMITTED_FIELDS
        if task.state == State.PAUSED:
            task.body.resume_to = State.READY
            self._table.touch(task)
        self._count_held(task, -1)

    def _count_held(self, task: Task, change: int) -> None:
        batch, cascade = self._batch_and_cascade(task)
        cascade.held += change
        self._table.touch_batch(batch)
        self.active.add(batch.id)

    def _shard_for(self, task: Task, handler: str) -> Shard:
        """Return the shard in which a row waits for `handler`, one of the two models. It keeps its lane and key."""
        before = self._table.shards[task.shard]
        template = NewTask(handler, b"", lane=before.lane, tenant=before.tenant, priority=task.body.priority)
        template.concurrency_key = before.concurrency_key
        return self._table.shard(template, before.batch)

    def _has_schema(self, batch: Batch) -> bool:
        spec = self._table.executor.handlers.get(batch.handler)
        in_settings = spec is not None and spec.model is not None and spec.model.schema is not None
        return in_settings or definition_of(batch.meta).answer_schema is not None

    def _batch_and_cascade(self, task: Task) -> tuple[Batch, Cascade]:
        batch = self._table.batches[self._table.shards[task.shard].batch]
        cascade = cascade_of(batch.meta)
        assert cascade is not None
        return batch, cascade
