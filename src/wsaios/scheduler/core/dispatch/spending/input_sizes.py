"""Estimate the input of model calls before they start, so that long prompts reserve more of a cap."""

from collections import Counter
from collections.abc import Sequence
from functools import partial
from typing import Final

from wsaios.definitions.model_inputs import estimate_arguments_tokens
from wsaios.definitions.rendering import render_payload
from wsaios.kernel.batches.batch_definition import BatchDefinition, definition_of
from wsaios.kernel.costs.usage import NOTHING, Charge, Spend
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.ledger import ArgumentsOf, Payload, QueryResult
from wsaios.kernel.tasks.task import MODEL, Codec, Flag, Shard, Task
from wsaios.scheduler.components.executor.ordering.window import ShardWindow
from wsaios.scheduler.core.dispatch.spending.cap_account import NO_SIZE, Budget, CapAccount, InputSize, Running
from wsaios.scheduler.core.state.task_table import TaskTable

_FRONT_ROWS: Final = 16
"""How many tasks at the front of a window are checked at a time."""
_LOADED_ROWS: Final = 128
"""How many tasks' arguments one query reads."""
_MIN_SIZES: Final = 1024
"""The sizes of finished tasks are dropped when there are more sizes than this, and twice as many as the last time."""


class InputSizes:
    """Knows the size of each model call that runs under a cap or is about to, and decides how many such calls fit.

    The core holds no arguments, so it reads them from the ledger unless a task is new. A gateway request has no size
    here, because `OnlineSizes` has it.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        # By task id. A task gets a new record with each stage, so the record shows whether the size is still valid.
        self._sizes: dict[int, tuple[Task, InputSize]] = {}
        self._largest = NO_SIZE
        self._loading_shards: set[int] = set()
        self._drop_threshold = _MIN_SIZES

    def of(self, task_id: int, handler: str) -> InputSize:
        """Return the size of a running call. It is 0 if the call started under no cap, or is not that of a model."""
        measured = self._sizes.get(task_id) if handler.startswith(MODEL) else None
        return NO_SIZE if measured is None else measured[1]

    def beyond_average(self, account: CapAccount, running: Running) -> Spend:
        """Return what running calls reserve for their prompts, in addition to the averages of their models."""
        excesses = (account.beyond_average(handler, self.of(task, handler)) for (task, _), handler in running.items())
        return sum(excesses, NOTHING)

    def rows_allowed(self, window: ShardWindow, budgets: Sequence[Budget], most: int) -> int:
        """Return how many of `most` tasks at the front of a window fit into all budgets; 0 while sizes are loaded."""
        handler = window.shard.handler
        batch_size = self._table.executor.handlers[handler].batch_size
        front = window.front(min(most, max(batch_size, _FRONT_ROWS)))
        if handler.startswith(MODEL) and not self._measure(window, front):
            return 0
        sizes = [self.of(task.id, handler) for task in front]
        fitting = min(self._rows_in(budget, handler, sizes) for budget in budgets)
        # If all fit, a micro-batch may wait for more rows. Those are checked when they have arrived.
        return fitting if fitting < len(front) else min(most, max(fitting, batch_size))

    def _rows_in(self, budget: Budget, handler: str, sizes: list[InputSize]) -> int:
        """Return how many calls of these sizes may start, in this order."""
        account = budget.account
        least_left = budget.cap.minus(self._largest.most_beyond_average(budget.attempts + len(sizes)))
        if account.rows_surely_allowed(least_left, handler, budget.attempts) >= len(sizes):
            return len(sizes)
        running = budget.running()
        reserved = account.reserved_by(Counter(running.values())) + self.beyond_average(account, running)
        taken = (account.spent or NOTHING) + reserved
        average = account.reserved_by({handler: 1})
        for count, size in enumerate(sizes):
            if budget.cap.reached(taken):
                return count
            taken += average + account.beyond_average(handler, size)
        return len(sizes)

    def _measure(self, window: ShardWindow, front: list[Task]) -> bool:
        """Return whether the sizes of a window's first tasks are known. If not, query their arguments."""
        table = self._table
        shard = window.shard
        unmeasured = [task for task in front if not self._is_measured(task)]
        if not unmeasured:
            return True
        payloads = list(filter(None, (table.new_payload(task.id) for task in unmeasured)))
        if len(payloads) == len(unmeasured):
            self._store(shard, unmeasured, payloads)
            return True
        if shard.id not in self._loading_shards:
            self._loading_shards.add(shard.id)
            tasks = [task for task in window.front(max(len(front), _LOADED_ROWS)) if not self._is_measured(task)]
            table.ask(ArgumentsOf(tuple(task.id for task in tasks)), partial(self._loaded, shard, tasks))
        return False

    def _is_measured(self, task: Task) -> bool:
        return task.id in self._sizes and self._sizes[task.id][0] is task

    def _loaded(self, shard: Shard, tasks: list[Task], answer: QueryResult) -> None:
        self._loading_shards.discard(shard.id)
        self._store(shard, tasks, answer.arguments)

    def _store(self, shard: Shard, tasks: list[Task], payloads: list[Payload]) -> None:
        table = self._table
        if len(self._sizes) > self._drop_threshold:
            self._drop_finished()
        batch = table.batches.get(shard.batch)
        definition = definition_of({} if batch is None else batch.meta)
        spec = table.executor.handlers.get(shard.handler)
        price = None if spec is None else spec.price
        payload_by_task = {payload.id: payload for payload in payloads}
        for task in tasks:
            payload = None if task.body.flags & Flag.TRANSIENT else payload_by_task.get(task.id)
            tokens = 0 if payload is None else self._tokens_of(payload, shard.handler, definition)
            nanocost = price.most_nanocost(Charge(shard.handler, tokens), table.now_us) if price and tokens else 0
            self._remember(task, InputSize(tokens, nanocost))

    def _tokens_of(self, payload: Payload, handler: str, definition: BatchDefinition) -> int:
        if payload.codec != Codec.RAW:
            return estimate_arguments_tokens(payload.data)
        specs = self._table.executor.handlers
        expensive = specs.get(definition.expensive_handler)
        try:
            arguments = render_payload(definition, payload.data, handler, specs.get(handler), expensive)
        except InvalidInput:
            # The row fails without a call.
            return 0
        return estimate_arguments_tokens(arguments)

    def _remember(self, task: Task, size: InputSize) -> None:
        self._sizes[task.id] = task, size
        self._largest = InputSize(*map(max, self._largest, size, strict=True))

    def _drop_finished(self) -> None:
        """Forget the tasks that have left memory, unless their calls go on, as after a cancellation."""
        table = self._table
        running = {task_id for task_id, _ in table.executor.slots}
        kept = [(task, size) for task, size in self._sizes.values() if task.id in table.tasks or task.id in running]
        self._sizes = {}
        self._largest = NO_SIZE
        for task, size in kept:
            self._remember(task, size)
        self._drop_threshold = max(_MIN_SIZES, 2 * len(kept))
