"""Find out whether the provider or the rows are at fault, when rows of a model's batch fail after a success.

Rows fail *alike* if their failures have the same *signature*, such as the same HTTP status; see `_signature_of`. The
failures of one model in one batch form a *series*, which goes through the phases of `_Phase`.

No probe is sent with `keep_going`, a provider's batch API or at-most-once delivery. If another stage follows the model,
the batch must store its input's columns, since the row's request is otherwise gone.
"""

from collections import Counter, deque
from collections.abc import Callable, Iterable
from enum import Enum, auto
from functools import partial
from typing import Final, NamedTuple
from zlib import crc32

from wsaios.kernel.batches.batch_definition import Stop, definition_of, handlers_of, pauses
from wsaios.kernel.ids import IdRange, encode
from wsaios.kernel.models.cascade import Place, is_kept
from wsaios.kernel.ports.engine import Attempt, Cause, Ended, Verdict
from wsaios.kernel.ports.ledger import ById, EndedAfter, QueryResult
from wsaios.kernel.providers.stored_response import stored_response
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import MODEL, Batch, Codec, Failure, Outcome, Shard, Task
from wsaios.scheduler.components.executor.values import Ref
from wsaios.scheduler.core.dispatch.outages.first_rows import FirstRows, masked
from wsaios.scheduler.core.dispatch.outages.small_request import small_request
from wsaios.scheduler.core.dispatch.stops import Stops
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.state.working_set import is_over

PROBE_AFTER_ROWS: Final = 50
"""How many rows must fail alike before the first probe."""
FAILING: Final = "failing"
"""The reason of the stop after a probe has failed like the rows."""
_FAILURES_BEFORE_CALL: Final = frozenset({"InputError", "InvalidInput"})
"""These failures occur before a request is sent, so they say nothing about the provider."""
_BAD_ANSWERS: Final = frozenset({"UnusableAnswer", "BrokenOffAnswer", "SchemaMismatch"})
"""These failures quote the answer, so they count as alike whatever their messages are."""
_INCONCLUSIVE_CAUSES: Final = frozenset({Cause.RATE_LIMIT, Cause.OVERLOAD, Cause.OUTAGE, Cause.ACCOUNT})
"""A probe that fails for one of these causes has not reached the model. The circuit breakers deal with those."""
_NO_REQUEST_WARNING: Final = (
    "many rows fail alike, and no earlier request is stored to check the provider with; going on. "
    "With store_columns, the batch would stop if the provider is at fault"
)
_FIRST_FENCE: Final = 1 << 30
"""The lowest fence of a probe.

The engine runs only attempts, so a probe borrows the id of one of the batch's rows. Its fence is far above those of
that row's own attempts, so its result cannot be taken for the row's.
"""
_FENCES_PER_EPOCH: Final = 1 << 15
"""Each leader begins at another fence, so that a probe of the previous leader is not taken for one of its own."""
_PAGE_ROWS: Final = 200
_Key = tuple[int, str]
"""A batch and one of its handlers."""
_IdSpan = tuple[int, int]
"""A range of task ids. The first is excluded, and the second included."""


class _Phase(Enum):
    COUNTING = auto()
    """Rows start as usual, and their failures are counted."""
    DRAINING = auto()
    """No more rows start. The calls that are still running may yet show that the provider works."""
    READING = auto()
    """The ledger is being searched for an answered request, or for the failed rows."""
    READY = auto()
    """The probe starts in place of the next row."""
    SENT = auto()
    """The probe is running, and no row starts."""


class _FailedRow(NamedTuple):
    task: int
    failed_us: int
    signature: int


class _HeldRow(NamedTuple):
    """A row whose final failure is put off until the probe has ended.

    Meanwhile it is ready, under `fence`. Unless the probe stops the batch, it then fails with `reason` and `failure`.
    """

    task: int
    fence: int
    reason: str
    failure: Failure


class ProviderCheck:
    """The outcome of a probe that a circuit breaker has asked for. `works` is None until it is known."""

    def __init__(self, *, works: bool | None = None) -> None:
        self.works = works


class _Series:
    """The rows of one model of a batch that have failed since the provider last worked.

    Attributes:
        rows: Those rows, oldest first.
        counts: Their number for each signature; see `_signature_of`.
        held: The rows whose failure is put off until the probe has ended.
        signature: The signature whose count has reached the threshold for a probe.
        request: The id of the answered row whose request the probe repeats, and how many stages of its chain that row
            has passed since it reached the model. None if the probe is a `small_request`.
        stages_left: How many stages of the batch's chain follow the model.
        check: Set while the probe is one that a circuit breaker has asked for.
    """

    def __init__(self) -> None:
        self.rows = deque[_FailedRow]()
        self.counts = Counter[int]()
        self.held: list[_HeldRow] = []
        self.phase = _Phase.COUNTING
        self.signature = 0
        self.request: tuple[int, int] | None = None
        self.stages_left = 0
        self.check: ProviderCheck | None = None


class Probes:
    """Repeats one request that had succeeded, after `PROBE_AFTER_ROWS` rows have failed with the same error.

    If that probe fails in the same way, the provider is at fault: the batch stops, and the failed rows become ready
    again. Otherwise the rows are at fault, and the next probe needs twice as many failures.

    Rows that fail before the probe has ended are *held*: they stay ready, so that the batch cannot finish meanwhile.
    Nothing here is stored. A new core counts from zero, and runs the held rows again.

    A circuit breaker can ask for the same probe with `check`, and then acts on the outcome itself.

    Attributes:
        series: By batch and handler, the failures so far.
        sent: The probes that are running.
    """

    def __init__(
        self, table: TaskTable, stops: Stops, first_rows: FirstRows, replay: Callable[[Outcome], object]
    ) -> None:
        """`replay` makes a failed task ready again."""
        self._table = table
        self._stops = stops
        self._first_rows = first_rows
        self._replay = replay
        self._raised_thresholds: dict[_Key, int] = {}
        self._probes_started = 0
        self.series: dict[_Key, _Series] = {}
        self.sent: dict[Ref, _Key] = {}

    def holds_back(self, task: Task, reason: str, failure: Failure) -> bool:
        """Record that a running task is about to fail for good. Return True if it must be made ready instead."""
        shard = self._table.shards[task.shard]
        if not self._may_probe(task, shard) or failure.kind in _FAILURES_BEFORE_CALL:
            return False
        key = (shard.batch, shard.handler)
        series = self.series.setdefault(key, _Series())
        signature = _signature_of(failure)
        series.rows.append(_FailedRow(task.id, self._table.now_us, signature))
        series.counts[signature] += 1
        if series.phase == _Phase.COUNTING and series.counts[signature] >= self._threshold(key):
            series.phase = _Phase.DRAINING
            series.signature = signature
        if series.phase == _Phase.COUNTING:
            return False
        # The caller makes the task ready again, which increments its fence.
        series.held.append(_HeldRow(task.id, task.fence + 1, reason, failure))
        return True

    def check(self, task: Task) -> ProviderCheck:
        """Probe the model that keeps failing this row. If no probe is allowed or possible, the check fails."""
        shard = self._table.shards[task.shard]
        if not self._may_probe(task, shard):
            return ProviderCheck(works=False)
        key = (shard.batch, shard.handler)
        series = self.series.setdefault(key, _Series())
        if series.phase != _Phase.COUNTING:
            return series.check or ProviderCheck(works=False)
        check = series.check = ProviderCheck()
        self._look_for_request(key, series, task)
        return check

    def check_with_small_request(self, shard: Shard) -> ProviderCheck:
        """Probe the model of a job of the OpenAI API, which need not have an answered row."""
        series = self.series.setdefault((shard.batch, shard.handler), _Series())
        if series.phase == _Phase.COUNTING:
            series.check = ProviderCheck()
            series.request = None
            series.phase = _Phase.READY
        return series.check or ProviderCheck(works=False)

    def succeeded(self, task: Task) -> None:
        """Forget the rows that had failed when a running task's successful call began."""
        shard = self._table.shards[task.shard]
        series = self.series.get((shard.batch, shard.handler))
        _, began_us, _, _ = task.body.history[-1]
        while series is not None and series.rows and series.rows[0].failed_us <= began_us:
            series.counts[series.rows.popleft().signature] -= 1

    def holds(self, shard: Shard) -> bool:
        """Return whether nothing of a shard may start. While a probe `is_ready`, it starts in place of a row."""
        series = self.series.get((shard.batch, shard.handler))
        return series is not None and series.phase not in {_Phase.COUNTING, _Phase.READY}

    def is_ready(self, shard: Shard) -> bool:
        """Return whether the shard's next call must be a probe."""
        series = self.series.get((shard.batch, shard.handler))
        return series is not None and series.phase == _Phase.READY

    def start(self, shard: Shard, head: Task) -> Attempt:
        """Return the attempt of a probe that `is_ready`. Its usage goes to the accounts of `head`, the next row."""
        table = self._table
        key = (shard.batch, shard.handler)
        series = self.series[key]
        series.phase = _Phase.SENT
        task_id, later_stages = series.request or (head.id, 0)
        self._probes_started += 1
        fence = _FIRST_FENCE + (table.epoch * _FENCES_PER_EPOCH + self._probes_started) % _FIRST_FENCE
        self.sent[task_id, fence] = key
        # The probe is no task's current attempt, so this is how its usage finds its accounts.
        table.lineages.outliving[task_id, fence] = table.lineages.of(head)
        if series.request is None:
            payload = small_request(table.batches[shard.batch], table.executor.handlers[shard.handler].model, fence)
            return Attempt(task_id, fence, 1, int(Codec.JSON), payload, shard.tenant, shard.batch, fresh=True)
        # The row's arguments are read from the ledger with this commit. The codec -1 below stands for that.
        table.commit.fetch.append(task_id)
        if (definition := definition_of(table.batches[shard.batch].meta)).renders:
            table.effects.definitions[shard.batch] = definition
        return Attempt(task_id, fence, 1, -1, b"", shard.tenant, shard.batch, fresh=True, later_stages=later_stages)

    def ended(self, report: Ended) -> None:
        """Judge a probe that is in `sent`. Its answer is dropped."""
        ref = (report.task, report.fence)
        key = self.sent.pop(ref)
        if report.freed:
            self._table.free(ref, report.ran_us)
        series = self.series.get(key)
        if series is None or series.phase != _Phase.SENT:
            return
        failure = None if report.verdict == Verdict.SUCCEEDED else report.failure
        if series.request is None and report.cause == Cause.REQUEST:
            # A reasoning model may refuse the small request's low token limit. Repeat an answered row instead.
            self._search_rows(key, series)
        elif series.check is not None or report.cause in _INCONCLUSIVE_CAUSES:
            self._end_probing(series, works=report.verdict == Verdict.SUCCEEDED)
        elif failure is not None and _signature_of(failure) == series.signature:
            # The provider is at fault. Load the failed rows, so that they can be replayed when the batch stops.
            series.phase = _Phase.READING
            failed_rows_query = ById(tuple(sorted({row.task for row in series.rows})))
            self._table.ask(failed_rows_query, partial(self._stop_batch, key, series))
        else:
            batch_id, _ = key
            batch_name = encode(batch_id, "batch")
            self._table.warn("many rows fail alike, but an earlier request still works; going on", batch=batch_name)
            self._blame_rows(key, series)

    def run(self) -> None:
        """Take each series a step further, and drop those that are no longer needed."""
        slots = self._table.executor.slots
        for ref in [ref for ref in self.sent if slots.reservation(ref) is None]:
            # The probe has lost its slot without an outcome: its worker died, or gave it back.
            if (series := self.series.get(self.sent.pop(ref))) is not None:
                self._end_probing(series)
        for key, series in list(self.series.items()):
            batch = self._batch_of(key)
            if batch is None or is_over(batch) or self._stops.stopped(batch) or self._is_obsolete(series):
                del self.series[key]
            elif series.phase == _Phase.DRAINING and series.counts[series.signature] < self._threshold(key):
                # A call that was still running has succeeded, so the failures before it no longer count.
                self._end_probing(series)
            elif series.phase == _Phase.DRAINING and not self._first_rows.is_running(*key):
                task, _ = self._held_tasks(series)[0]
                self._look_for_request(key, series, task)

    def _may_probe(self, task: Task, shard: Shard) -> bool:
        """Return whether the failures of this row count towards a probe."""
        table = self._table
        batch = table.batches.get(shard.batch)
        if batch is None or not shard.handler.startswith(MODEL) or self._first_rows.is_judging(batch, shard.handler):
            return False
        definition = definition_of(batch.meta)
        # A failure of a cascade's cheap model fails no row. And a probe is a direct call, which a deployment that
        # serves provider batches may not accept.
        is_cheap = task.body.cascade is not None and task.body.cascade.place == Place.CHEAP
        if is_cheap or definition.provider_batch or not definition.holds(shard.handler):
            return False
        return not table.executor.options(task, shard.handler).at_most_once

    def _batch_of(self, key: _Key) -> Batch | None:
        batch_id, _ = key
        return self._table.batches.get(batch_id)

    def _threshold(self, key: _Key) -> int:
        return self._raised_thresholds.get(key, PROBE_AFTER_ROWS)

    def _is_obsolete(self, series: _Series) -> bool:
        """Return whether no row has failed since the last success, or the held rows were cancelled or paused."""
        if series.check is not None:
            return False
        return not (series.rows if series.phase == _Phase.COUNTING else self._held_tasks(series))

    def _held_tasks(self, series: _Series) -> list[tuple[Task, _HeldRow]]:
        """Return the held rows that are still ready under the same fence, each with its task."""
        pairs = ((self._table.tasks.get(row.task), row) for row in series.held)
        return [(task, row) for task, row in pairs if task and (task.state, task.fence) == (State.READY, row.fence)]

    def _look_for_request(self, key: _Key, series: _Series, failed: Task) -> None:
        """Begin to look for a request that the model has answered. `failed` is a row that has failed at that model."""
        batch_id, _ = key
        batch = self._table.batches[batch_id]
        series.stages_left = len(failed.body.then)
        # Each stage replaces the arguments of the one before, unless the batch stores its rows' columns. So the
        # request of a row that has moved on is gone.
        if series.stages_left and not definition_of(batch.meta).renders:
            if series.check is None:
                self._table.warn(_NO_REQUEST_WARNING, batch=encode(batch.id, "batch"))
            self._end_without_probe(key, series)
            return
        self._search_rows(key, series)

    def _search_rows(self, key: _Key, series: _Series) -> None:
        """Look for an answered row among those in memory, and then in the ledger."""
        series.phase = _Phase.READING
        batch = self._batch_of(key)
        ranges = [] if batch is None else batch.ranges
        unread = [(first - 1, IdRange(first, length).last) for first, length in ranges]
        self._choose_request(key, series, self._table.tasks.values(), unread)

    def _choose_request(
        self, key: _Key, series: _Series, rows: Iterable[Task | Outcome], unread: list[_IdSpan]
    ) -> None:
        """Choose one of `rows` that the model has answered, or else read more rows. Without any, the batch goes on."""
        batch = self._batch_of(key)
        if batch is None or self.series.get(key) is not series or self._is_obsolete(series):
            return
        stages_left = series.stages_left
        answered = next((row for row in rows if self._was_answered(row, batch, stages_left)), None)
        if answered is not None:
            series.request = (answered.id, stages_left - len(answered.body.then))
            series.phase = _Phase.READY
        elif unread:
            query = EndedAfter(*unread[0], (int(State.SUCCEEDED),), _PAGE_ROWS)
            self._table.ask(query, partial(self._take_page, key, series, unread))
        else:
            self._end_without_probe(key, series)

    def _end_without_probe(self, key: _Key, series: _Series) -> None:
        """Give up for lack of a request to repeat. The rows are blamed, or a breaker's check counts as failed."""
        if series.check is None:
            self._blame_rows(key, series)
        else:
            self._end_probing(series)

    def _take_page(self, key: _Key, series: _Series, unread: list[_IdSpan], answer: QueryResult) -> None:
        """Continue the search for an answered row with one page of the ledger's outcomes."""
        page = answer.outcomes
        (_, last_id), *later_spans = unread
        rest_of_span = [(page[-1].id, last_id)] if len(page) == _PAGE_ROWS else []
        self._choose_request(key, series, page, [*rest_of_span, *later_spans])

    def _was_answered(self, row: Task | Outcome, batch: Batch, stages_left: int) -> bool:
        """Return whether the model before the last `stages_left` stages has answered a row."""
        shard = self._table.shards.get(row.shard)
        is_answered = row.state == State.SUCCEEDED or len(row.body.then) < stages_left
        if shard is None or shard.batch != batch.id or not is_answered:
            return False
        # A row that has kept a cascade's cheap answer was never sent to the model of the first stage.
        is_first_stage = stages_left == len(handlers_of(batch)) - 1
        return not (is_first_stage and is_kept(row.body.cascade))

    def _stop_batch(self, key: _Key, series: _Series, answer: QueryResult) -> None:
        """Stop a batch whose provider is at fault, and replay the rows in `answer` that it has failed."""
        batch = self._batch_of(key)
        held = self._held_tasks(series)
        if batch is None or self.series.get(key) is not series or not held:
            return
        del self.series[key]
        stop = Stop(FAILING, str(series.held[0].failure))
        self._stops.stop(batch, stop)
        # A stop that does not pause the batch fails all its rows, and replaying the batch runs them again.
        if pauses(definition_of(batch.meta), stop):
            for outcome in answer.outcomes:
                if outcome.state == State.FAILED:
                    self._replay(outcome)

    def _blame_rows(self, key: _Key, series: _Series) -> None:
        """Let the rows fail, and require twice as many failures before the next probe."""
        next_threshold = 2 * self._threshold(key)
        # Drop the entries of finished batches.
        self._raised_thresholds = {
            other: rows for other, rows in self._raised_thresholds.items() if self._batch_of(other) is not None
        }
        self._raised_thresholds[key] = next_threshold
        self._end_probing(series)
        series.rows.clear()
        series.counts.clear()

    def _end_probing(self, series: _Series, *, works: bool = False) -> None:
        """Fail the held rows without another call, and let the others start. `works` is the outcome of a check."""
        if series.check is not None:
            series.check.works = works
            series.check = None
        for task, row in self._held_tasks(series):
            # The held row's last attempt was not counted when it was made ready again.
            task.body.attempts += 1
            self._table.close(task, State.FAILED, row.reason, failure=row.failure)
        series.held = []
        series.phase = _Phase.COUNTING


def _signature_of(failure: Failure) -> int:
    """Return a number that is equal for failures with the same status, or whose texts differ only in numbers and ids.

    A server's message is not compared, because it may quote the row or contain an id of any form.
    """
    if (response := stored_response(failure.traceback)) is not None:
        return response.status
    return crc32((failure.kind if failure.kind in _BAD_ANSWERS else masked(failure)).encode(errors="replace"))
