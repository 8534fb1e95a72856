"""The steps of one cascade: try a few rows, score the others, draw the sample, and give each row to a model.

Each step reads what it needs from the ledger, and skips what has been done. So a new `Procedure` continues where an
earlier one was interrupted, and draws the same rows.

`cascade/__init__.py` describes the phases. A row is *held* while it may call neither model. A row's *rank* is its place
in the order of the cheap answers' scores, 0 for the most confident. The *cutoff* is the last rank that keeps its cheap
answer. The *expensive* model is the batch's main model.

The core does no I/O, so the methods are generators that pause until a later core step. Yielding a query waits for the
ledger's answer. Yielding a function waits until it returns True: ``yield self.is_idle`` waits for the rows that have
just been given to a model.
"""

from collections import Counter
from collections.abc import Callable, Generator, Iterable, Sequence
from heapq import nsmallest
from itertools import islice
from typing import Final, NamedTuple

import msgspec

from wsaios.definitions.provider_batch_options import why_no_batch_api
from wsaios.kernel.batches.batch_definition import Stop, definition_of
from wsaios.kernel.batches.classifier import Fit, Prediction
from wsaios.kernel.ids import IdRange, walk
from wsaios.kernel.models.cascade import Cascade, CascadeRow, Phase, Place, TrainingRole
from wsaios.kernel.ports.ledger import ById, QueryResult
from wsaios.kernel.states import State
from wsaios.kernel.tasks.stage import queues
from wsaios.kernel.tasks.task import Batch, Failure, Outcome, Task
from wsaios.scheduler.core.cascade.answers import label_in
from wsaios.scheduler.core.cascade.recall import recall_targets
from wsaios.scheduler.core.cascade.rows import CascadeRows
from wsaios.scheduler.core.cascade.sampling import allowed_errors, count_to_keep, pays_off, pilot_size, sample_key
from wsaios.scheduler.core.cascade.training import MAX_REUSED_ROWS, POOL_ROWS, Training, cross_validated, training_order
from wsaios.scheduler.core.dispatch.stops import Stops
from wsaios.scheduler.core.state.task_table import TaskTable

PROBE_ROWS: Final = 5
"""The cheap model is first tried on this many rows. If it fails all of them, or gives no logprobs, the batch stops."""
_CHUNK_ROWS: Final = 1000
_SAMPLE_REASON: Final = "it is in the sample that both models answer"
_RECALL_REASON: Final = "the cheap model has given it a label whose recall is promised"
_TRAINING_REASON: Final = "a classifier learns from its answer"
_TOO_SMALL: Final = "the batch is too small for it to pay for itself"
Condition = Callable[[], bool]
ProcedureSteps = Generator[ById | Condition, QueryResult]
"""A generator that yields either a ledger query, and is then sent its answer, or a condition to wait for."""


class _Ranked(NamedTuple):
    """A row with a cheap answer. Sorting puts the most confident first.

    Attributes:
        doubt: The negative score.
        key: Its place in the sample's random order.
        label: The cheap model's label. It is set only if there is a target for recall.
    """

    doubt: float
    id: int
    key: int
    label: str


class _Survey(NamedTuple):
    """The rows before training: their roles by id, their ids in training order, and the ids that have an answer."""

    roles: dict[int, TrainingRole]
    order: list[int]
    answered: set[int]


class Procedure:
    """Runs the phases of one batch's cascade. It begins with all rows on hold, and ends when all have been released."""

    def __init__(self, table: TaskTable, rows: CascadeRows, stops: Stops, batch: Batch, cascade: Cascade) -> None:
        self._table = table
        self._rows = rows
        self._stops = stops
        self._batch = batch
        self._cascade = cascade
        self._definition = definition = definition_of(batch.meta)
        self._recalls = recall_targets(definition.recall, definition.confidence)

    def steps(self) -> ProcedureSteps:
        """Run the steps that are left."""
        cascade = self._cascade
        if cascade.phase == "pilot":
            yield from self._pilot()
        if cascade.phase == "learning":
            cascade.abandoned = yield from self._learn()
            self._enter("decided" if cascade.abandoned else "scoring")
        if cascade.phase in {"scoring", "sampling"}:
            yield from self._ask_cheap(self._all_rows())
            if cascade.learns and cascade.phase == "scoring":
                yield from self._classify()
            self._enter("sampling")
            yield from self._sample()
        if cascade.phase == "decided":
            yield from self._distribute()

    def fail(self, failure: Failure) -> ProcedureSteps:
        """Fail the held rows, because the batch has stopped."""

        def fail(task: Task, _: CascadeRow) -> None:
            if task.state != State.PAUSED:
                self._table.close(task, State.FAILED, str(failure), failure=failure)

        held = self._cascade.held
        yield from self._change_held(self._all_rows(), fail)
        # If the count has not changed, only paused rows are left. Wait, instead of passing over them again.
        yield lambda: self._cascade.held != held

    def is_idle(self) -> bool:
        """Return whether no row is queued for either model or running on it.

        That is so when every row has finished, is on hold, or has moved to a later stage.
        """
        batch = self._batch
        at_later_stages = sum(queue.rows for queue in queues(batch.meta))
        return sum(batch.ended.values()) + at_later_stages + self._cascade.held >= batch.rows

    def _pilot(self) -> ProcedureSteps:
        """Try the cheap model on a few rows, and decide which phase follows."""
        seed = self._cascade.seed
        order_keys = dict[int, int]()
        answered = set[int]()
        pilot_rows = dict[int, CascadeRow]()

        def note(task_id: int, row: CascadeRow) -> None:
            order_keys[task_id] = sample_key(seed, row.key or task_id)
            if row.answered:
                answered.add(task_id)

        yield from self._read(self._all_rows(), note)
        row_count = len(order_keys)
        if row_count and len(answered) == row_count:
            # Earlier batches have the expensive model's answer to every row, so there is nothing to save.
            self._enter("decided")
            return
        pilot_ids = nsmallest(pilot_size(row_count), order_keys, key=lambda task_id: (order_keys[task_id], task_id))
        yield from self._ask_cheap(pilot_ids[:PROBE_ROWS])
        yield from self._read(pilot_ids[:PROBE_ROWS], pilot_rows.__setitem__)
        if pilot_rows and all(row.error for row in pilot_rows.values()):
            yield from self._stop_for_cheap_model(pilot_rows)
            return
        if self._cascade.learns:
            self._enter("learning")
            return
        yield from self._ask_cheap(pilot_ids)
        yield from self._ask_expensive(pilot_ids, pilot_rows)
        self._judge_pilot([row for row in pilot_rows.values() if row.asked], row_count - len(pilot_ids))

    def _stop_for_cheap_model(self, probed: dict[int, CascadeRow]) -> ProcedureSteps:
        """Stop the batch because the cheap model failed on the first rows. A resume asks it for those rows again."""

        def forget(task: Task, row: CascadeRow) -> None:
            self._cascade.asked -= row.asked
            row.asked = False
            row.error = ""
            self._table.touch(task)

        error = next(iter(probed.values())).error
        yield from self._change_held(probed, forget)
        self._stops.stop(self._batch, Stop("cheap_model", f"{self._definition.cheap_model}: {error}"))

    def _judge_pilot(self, pilot: list[CascadeRow], remaining: int) -> None:
        """Go on to scoring if the cheap model is likely to pay off on the `remaining` rows. Otherwise abandon it."""
        cascade = self._cascade
        definition = self._definition
        compared = sorted((row for row in pilot if row.agrees is not None), key=lambda row: -(row.score or 0.0))
        agreements = [*(row.agrees for row in compared), *(None for row in pilot if row.score is None)]
        expensive_nanocost = cascade.expensive_nanocost(sum(row.tokens for row in pilot))
        price_ratio = sum(row.nanocost for row in pilot) / expensive_nanocost if expensive_nanocost else 0.0
        cheap = definition.cheap_handler or ""
        if definition.provider_batch and why_no_batch_api(cheap, self._table.executor.handlers.get(cheap)):
            # The cheap model has no batch API, so only the expensive one gets the batch price, which is half.
            price_ratio *= 2
        if pays_off(agreements, remaining, definition.agreement, definition.confidence, price_ratio):
            self._enter("scoring")
            return
        # It does not pay off. The rest only chooses the reason to report.
        always_agrees = [True] * len(agreements)
        if price_ratio >= 1:
            cascade.abandoned = "it is not cheaper"
        elif not pays_off(always_agrees, remaining, definition.agreement, definition.confidence, price_ratio):
            cascade.abandoned = _TOO_SMALL
        elif not compared:
            cascade.abandoned = "no row got a usable answer from both models"
        else:
            cascade.abandoned = "it agrees too rarely to pay for itself"
        self._enter("decided")

    def _learn(self) -> Generator[ById | Condition, QueryResult, str]:
        """Get the expensive model's answers on which a classifier is trained.

        The classifier predicts a row's label from the vector that the cheap model, an embedding model, has given it.
        Return why the classifier is given up, or "" if it will be used. `training.py` explains the choice of rows.
        """
        cascade = self._cascade
        definition = self._definition
        roles, order, answered = yield from self._survey()
        # The role "reused" includes the rows whose answer comes from an earlier batch without a cascade.
        reused = [task_id for task_id in order if roles[task_id] == "reused"]
        trainable = [task_id for task_id in order if roles[task_id] != "reused"]
        targets = definition.agreement, definition.confidence, definition.provider_batch
        n_labels = len(definition.labels or ())
        training = Training(len(trainable), n_labels, *targets, self._recalls, definition.cheap_layers)

        # The rows without an answer must pay for the training and the sample, unless an earlier batch has done so.
        # The rows of such a batch's sample are those that have an answer but no training role.
        has_sample = any(not roles[task_id] for task_id in answered)
        unanswered = len(set(trainable) - answered)
        if not has_sample and training._replace(rows=unanswered).is_too_small:
            return "too few rows lack an answer for it to pay for itself" if answered else _TOO_SMALL
        # An empty fit shows that the library works, before the expensive model is called.
        yield from self._fit({}, [], [])

        random_rows = trainable[: training.random_rows]
        trained_before = [task_id for task_id in trainable[len(random_rows) :] if roles[task_id]]
        yield from self._ask_cheap([*random_rows, *trained_before, *reused[:MAX_REUSED_ROWS]])
        yield from self._train_on(reused, "reused")
        yield from self._train_on([*random_rows, *trained_before], "random")

        # The pool is the rows from which further training rows are chosen, and each of them needs a vector. Before
        # paying for those, check that at least a classifier that always agrees would save money.
        expensive_nanocost = cascade.expensive_nanocost(cascade.asked)
        always_agrees = [True] * len(random_rows)
        if expensive_nanocost and not training.pays(always_agrees, cascade.cheap_nanocost / expensive_nanocost):
            return "it is not cheap enough"
        pool = trainable[:POOL_ROWS]
        yield from self._ask_cheap(pool)
        judged = trainable[: training.judged_rows]
        return (yield from self._train_in_rounds(training, judged, [*pool, *reused[:MAX_REUSED_ROWS]]))

    def _survey(self) -> Generator[ById | Condition, QueryResult, _Survey]:
        """Read each row's training role, and whether it already has an answer."""
        roles = dict[int, TrainingRole]()
        keys = dict[int, int]()
        answered = set[int]()

        def note(task_id: int, row: CascadeRow) -> None:
            roles[task_id] = row.training
            keys[task_id] = row.key or task_id
            if row.answered:
                answered.add(task_id)

        yield from self._read(self._all_rows(), note)
        return _Survey(roles, training_order(self._cascade.seed, keys), answered)

    def _train_in_rounds(
        self, training: Training, judged: list[int], pool: list[int]
    ) -> Generator[ById | Condition, QueryResult, str]:
        """Fit a classifier and buy more answers from the `pool`, in turn. Return why it is given up, if it is.

        The first rounds buy the rows that it is least sure of. The later ones search for rows with a rare label.
        Its agreement is measured on the `judged` rows alone, because only those were chosen at random. With growing
        rounds, only the first of them are drawn, unless the classifier seems not to pay.
        """
        while True:
            rows = dict[int, CascadeRow]()
            yield from self._read(pool, rows.__setitem__)
            labels = {task_id: row.label for task_id, row in rows.items() if row.label}
            untrained = sorted(task_id for task_id, row in rows.items() if not row.training)
            label_counts = Counter(labels.values())
            role_counts = Counter(row.training for row in rows.values())
            drawn = judged if set(judged).isdisjoint(untrained) else judged[: training.random_rows]
            checked = [task_id for task_id in drawn if task_id in labels]

            predictions = yield from self._fit(labels, untrained, checked, training.sought(label_counts))
            agrees = cross_validated(drawn, labels, predictions)
            candidates = {task_id: predictions[task_id] for task_id in untrained if task_id in predictions}

            if drawn != judged and not training.pays(agrees) and (yield from self._train_on(judged, "random")):
                continue
            unsure = training.next_round(agrees, candidates, role_counts["unsure"])
            if (yield from self._train_on(unsure, "unsure")):
                continue
            if not training.pays(agrees):
                return "its classifier agrees too rarely to pay for itself"
            likely = training.next_search(label_counts, candidates, role_counts["likely"])
            if not (yield from self._train_on(likely, "likely")):
                return ""

    def _train_on(self, ids: list[int], role: TrainingRole) -> Generator[ById | Condition, QueryResult, int]:
        """Get the expensive model's answers for those of these rows that are held, and return their number."""
        asked: list[int] = []

        def ask(task: Task, row: CascadeRow) -> None:
            row.training = row.training or role
            asked.append(task.id)
            self._rows.ask_expensive(task, row, _TRAINING_REASON)

        yield from self._change_held(ids, ask)
        yield self.is_idle
        return len(asked)

    def _classify(self) -> ProcedureSteps:
        """Store the classifier's answer and score in each row that it was not trained on and that has none yet."""
        labels = dict[int, str]()
        unscored = list[int]()

        def note(task_id: int, row: CascadeRow) -> None:
            if row.label:
                labels[task_id] = row.label
            elif not row.training and row.score is None:
                unscored.append(task_id)

        def store(task: Task, row: CascadeRow) -> None:
            label, row.score, _ = predictions[task.id]
            row.answer = msgspec.json.encode(label).decode()
            self._table.touch(task)

        yield from self._read(self._all_rows(), note)
        predictions = yield from self._fit(labels, unscored, [])
        yield from self._change_held(predictions, store)

    def _fit(
        self, labels: dict[int, str], rows: list[int], checked: list[int], sought: Sequence[str] = ()
    ) -> Generator[Condition, QueryResult, dict[int, Prediction]]:
        """Have a classifier fitted outside the core, and return its predictions. See `Fit` for the arguments."""
        handler = self._definition.cheap_handler or ""
        layers = self._definition.cheap_layers
        fit = Fit(self._batch.id, handler, labels, rows, checked, list(sought), earlier_layers=layers)
        self._table.effects.fits.append(fit)
        yield lambda: fit.predictions is not None
        return fit.predictions or {}

    def _sample(self) -> ProcedureSteps:
        """Have the expensive model answer a random sample, and choose the lowest score whose answers are kept."""
        cascade = self._cascade
        definition = self._definition
        ranked = list[_Ranked]()
        expensive_rows = dict[int, CascadeRow]()

        def note(task_id: int, row: CascadeRow) -> None:
            if row.score is not None:
                label = (row.cheap_label or label_in(row.answer.encode())) if self._recalls else ""
                ranked.append(_Ranked(-row.score, task_id, sample_key(cascade.seed, row.key or task_id), label))
                if row.place == Place.EXPENSIVE:
                    expensive_rows[task_id] = row

        yield from self._read(self._all_rows(), note)
        ranked.sort()
        # Rows without a cheap answer do not count towards the allowed errors, because they may never get an answer.
        max_errors = allowed_errors(len(ranked) + cascade.reused + cascade.trained, definition.agreement)
        confirmed = yield from self._confirm(ranked, self._labels_outside(ranked, expensive_rows))
        # The confirmed rows were not chosen at random, so they take no part in the sample.
        ranked = [row for row in ranked if row.id not in confirmed]
        draw_order = sorted(range(len(ranked)), key=lambda rank: ranked[rank].key)
        agrees = dict[int, bool]()
        expensive_labels = dict[int, str]()

        def compare(ranks: Iterable[int]) -> None:
            for rank in ranks:
                # A sampled row without an expensive answer counts as a disagreement, which can only lower the savings.
                row = expensive_rows.get(ranked[rank].id, CascadeRow())
                agrees[rank] = bool(row.agrees)
                expensive_labels[rank] = row.label

        compare(rank for rank, row in enumerate(ranked) if row.id in expensive_rows)
        cheap_labels = [row.label for row in ranked]
        label_counts = self._labels_outside(ranked, expensive_rows)
        bounds = [recall.bound(cheap_labels, expensive_labels, label_counts[recall.label]) for recall in self._recalls]
        # This yields the ranks whose expensive answers it needs next, and returns how many cheap answers to keep.
        search = count_to_keep(draw_order, agrees, max_errors, definition.confidence, bounds)
        while True:
            try:
                ranks_to_ask = next(search)
            except StopIteration as end:
                kept_count = end.value
                break
            yield from self._ask_expensive([ranked[rank].id for rank in ranks_to_ask], expensive_rows)
            compare(ranks_to_ask)
        cascade.most_wrong = max_errors
        last_kept = ranked[kept_count - 1] if kept_count else None
        cascade.cutoff = None if last_kept is None else (-last_kept.doubt, last_kept.id)
        self._enter("decided")

    def _labels_outside(self, ranked: list[_Ranked], known: dict[int, CascadeRow]) -> Counter[str]:
        """Count the batch's final labels so far, without those of the `ranked` rows. `known` has their records."""
        return Counter(self._cascade.labels) - Counter(known[row.id].label for row in ranked if row.id in known)

    def _confirm(
        self, ranked: list[_Ranked], label_counts: Counter[str]
    ) -> Generator[ById | Condition, QueryResult, set[int]]:
        """Have the expensive model answer rows whose cheap label has a target for recall, and return their ids."""

        def ask(task: Task, row: CascadeRow) -> None:
            row.confirms = True
            self._rows.ask_expensive(task, row, _RECALL_REASON)

        cheap_labels = [row.label for row in ranked]
        ids = [
            ranked[rank].id
            for recall in self._recalls
            for rank in recall.rows_to_confirm(cheap_labels, label_counts[recall.label])
        ]
        yield from self._change_held(ids, ask)
        yield self.is_idle
        return set(ids)

    def _distribute(self) -> ProcedureSteps:
        """Let each held row keep its cheap answer, or give it to the expensive model."""
        held_before = self._cascade.held
        awaiting_spelling = list[int]()
        # A kept answer is rewritten in the expensive model's spelling; see `answers.py`. Rows whose spelling is not
        # known yet wait for a second pass, after the expensive model has answered its rows.
        yield from self._give_to_models(self._all_rows(), awaiting_spelling)
        if awaiting_spelling:
            yield self.is_idle
            yield from self._give_to_models(awaiting_spelling, None)
        # If no row was released, the count of held rows is wrong. Wait, instead of passing over all rows again.
        yield lambda: self._cascade.held != held_before

    def _give_to_models(self, rows: Iterable[int], waiting: list[int] | None) -> ProcedureSteps:
        """Give each held row to its model. With `waiting`, those that wait for a spelling are added to it instead."""
        cutoff = self._cascade.cutoff
        ids = iter(rows)
        # With a provider's batch API, do not wait for room in the next stage's queue. That would split the rows into
        # many provider batches, which would run one after another.
        next_queue = None if self._definition.provider_batch else next(iter(queues(self._batch.meta)), None)

        def give(task: Task, row: CascadeRow) -> None:
            if not _is_within_cutoff(task, row, cutoff) or row.answered or task.state == State.PAUSED:
                self._rows.ask_expensive(task, row, "the cheap model's answer is not kept")
            elif waiting is not None and self._rows.awaits_spelling(task, row):
                waiting.append(task.id)
            else:
                self._rows.keep(task, row)

        while self._cascade.held:
            if next_queue is not None:
                yield lambda: next_queue.room > 0
            chunk_rows = _CHUNK_ROWS if next_queue is None else min(_CHUNK_ROWS, next_queue.room)
            if not (chunk := list(islice(ids, chunk_rows))):
                break
            yield from self._change_held(chunk, give)

    def _ask_cheap(self, ids: Iterable[int]) -> ProcedureSteps:
        """Get the cheap model's answers for those of these rows that it has not been asked for."""
        yield from self._change_held(ids, lambda task, row: None if row.asked else self._rows.ask_cheap(task, row))
        yield self.is_idle

    def _ask_expensive(self, ids: list[int], known: dict[int, CascadeRow]) -> ProcedureSteps:
        """Get the expensive model's answers for these rows, and add the rows to `known`."""
        yield from self._change_held(ids, lambda task, row: self._rows.ask_expensive(task, row, _SAMPLE_REASON))
        yield self.is_idle
        yield from self._read(ids, known.__setitem__)

    def _read(self, ids: Iterable[int], take: Callable[[int, CascadeRow], None]) -> ProcedureSteps:
        """Call `take` for each of these rows that belongs to the cascade, finished or not."""
        for query in _chunked_queries(ids):
            answer = yield query
            rows: list[Task | Outcome] = [*answer.tasks, *answer.outcomes]
            for row in rows:
                if row.body.cascade is not None:
                    take(row.id, row.body.cascade)

    def _change_held(self, ids: Iterable[int], change: Callable[[Task, CascadeRow], None]) -> ProcedureSteps:
        """Call `change` for each of these rows that is held."""
        for query in _chunked_queries(ids):
            answer = yield query
            for task in self._table.adopt(answer.tasks):
                if (row := task.body.cascade) is not None and row.place == Place.HELD:
                    change(task, row)

    def _all_rows(self) -> Iterable[int]:
        return walk([IdRange(*part) for part in self._batch.ranges])

    def _enter(self, phase: Phase) -> None:
        cascade = self._cascade
        if phase == "decided" and self._definition.provider_batch:
            # The sample was sent as direct calls, at twice the batch price. Without a cheap model, all rows would
            # have had the batch price, so half of the sample's cost counts as an extra cost of the cascade.
            cascade.online_nanocost = cascade.compared_nanocost // 2
            cascade.compared_nanocost -= cascade.online_nanocost
        cascade.phase = phase
        self._table.touch_batch(self._batch)


def _is_within_cutoff(task: Task, row: CascadeRow, cutoff: tuple[float, int] | None) -> bool:
    """Return whether a row ranks no lower than the last one whose cheap answer is kept."""
    if cutoff is None or row.score is None:
        return False
    lowest_score, last_id = cutoff
    return (-row.score, task.id) <= (-lowest_score, last_id)


def _chunked_queries(ids: Iterable[int]) -> Iterable[ById]:
    task_ids = iter(ids)
    while chunk := tuple(islice(task_ids, _CHUNK_ROWS)):
        yield ById(chunk)
