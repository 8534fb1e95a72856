"""Starting the child task of a ``call`` and the child batch of a ``call_many``."""

from collections.abc import Callable
from hashlib import blake2b
from typing import Final

import msgspec

from wsaios.kernel.batch_definition import definition_of, handlers_of, put_definition
from wsaios.kernel.durable import KEPT, PARENT, Durable, ParentStep, StepRecord, prefix_of
from wsaios.kernel.ports.durable_events import WatchStep
from wsaios.kernel.ports.events import Act, Scope, SealBatch, Submit
from wsaios.kernel.record import RecordChange
from wsaios.kernel.states import State
from wsaios.kernel.task import MODEL, Batch, Outcome, Task
from wsaios.kernel.usage import BILLION
from wsaios.scheduler.core.durable import budgets
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.state.working_set import finished
from wsaios.scheduler.core.tasks.admission import Admission
from wsaios.scheduler.core.tasks.batches import Batches
from wsaios.scheduler.core.tasks.control import TaskControl

_REPLAYABLE: Final = (State.FAILED, State.LOST, State.CANCELLED)


class Children:
    """Starts child tasks and batches, each in the commit that records its step.

    If the parent or one of its ancestors has a `max_cost`, a request may be held until the budget has room.

    A child batch reserves the whole remaining budget, so it runs only while no other child under that budget does.
    """

    def __init__(
        self,
        table: TaskTable,
        admission: Admission,
        batches: Batches,
        control: TaskControl,
        retry: Callable[[WatchStep], None],
    ) -> None:
        """`retry` handles a request again after it has waited for room in a budget."""
        self._table = table
        self._admission = admission
        self._batches = batches
        self._control = control
        self._retry = retry
        self._held: dict[int, list[WatchStep]] = {}

    def hold(self, request: WatchStep, root: Task) -> bool:
        """Hold a request if the budget of `root` has no room for it yet, and return whether it was held.

        `release` tries it again when running children have finished and their cost is known.
        """
        budget = budgets.budget_of(root)
        assert budget is not None
        alone = not (budget.running or budget.reserved)
        if alone or (request.wait.kind == "call" and budgets.room(root, budget)):
            return False
        self._held.setdefault(root.id, []).append(request)
        return True

    def release(self, root: Task) -> None:
        """Try again as many held requests as the budget has room for.

        If no child is running, try all of them, because no later event would release them.
        """
        held, budget = self._held.pop(root.id, []), budgets.budget_of(root)
        if budget is not None and (budget.running or budget.reserved):
            count = budgets.room(root, budget)
            held, later = held[:count], held[count:]
            if later:
                self._held[root.id] = later
        for request in held:
            self._retry(request)

    def held_for(self, task: Task) -> list[WatchStep]:
        """Return the requests of a task that wait for room in a budget."""
        return [request for request in self._held.get(budgets.root_of(task), ()) if request.task == task.id]

    def dismiss_for(self, task: Task) -> None:
        """Drop the held requests of one task. Each gets the reply None, which means that its attempt is over."""
        root = budgets.root_of(task)
        others = [request for request in self._held.get(root, ()) if request.task != task.id]
        self._held[root] = self.held_for(task)
        self.dismiss(root)
        if others:
            self._held[root] = others

    def dismiss(self, root: int) -> None:
        """Drop all requests that are held under the budget of `root`, because that task has ended.

        Each gets the reply None, which means that its attempt is over.
        """
        for request in self._held.pop(root, ()):
            self.discard_upload(request)
            self._table.reply(request.token)

    def discard_upload(self, request: WatchStep) -> None:
        """Discard the batch that a ``call_many`` request has uploaded, because it is not going to be used."""
        if request.batch and (batch := self._batches.staging(None, "abort", request.batch)) is not None:
            self._batches.discard(batch)
        request.batch = 0

    def start_task(
        self, request: WatchStep, key: str, step: StepRecord, root: Task | None, ended: list[Outcome]
    ) -> None:
        """Start the child task of a ``call``. Its lane must have been checked already.

        `ended` has the outcome of the child that this step started earlier, if any. If that child failed, was lost or
        was cancelled, it is replayed, so it keeps its id, its steps and its idempotency keys. A new task is submitted
        instead if the child has no steps and the function now calls it with other arguments.
        """
        new, table = request.child, self._table
        assert new is not None
        digest = blake2b(new.handler.encode() + new.payload, digest_size=8).hexdigest()
        if not (ended and self._replay(ended[0], digest)):
            self._admission.submit(Submit(None, [new]))
            step.child = new.id
            self._keep(new.id, request.task)
        body = table.tasks[step.child].body
        durable = body.durable = body.durable or Durable()
        durable.parent, durable.step, durable.digest, durable.orphaned = request.task, key, digest, False
        durable.arguments = request.wait.arguments
        if root is not None and (budget := budgets.budget_of(root)) is not None:
            durable.root, durable.counted = root.id, True
            budget.running += 1
            table.touch(root)

    def _replay(self, outcome: Outcome, digest: str) -> bool:
        durable = outcome.body.durable
        if durable is None or outcome.state not in _REPLAYABLE or not (durable.recorded or durable.digest == digest):
            return False
        durable.passed, durable.charged = outcome.body.spend, budgets.own_cost(outcome.body)
        self._control.replay(outcome)
        return outcome.id in self._table.tasks

    def start_batch(self, request: WatchStep, key: str, step: StepRecord, root: Task | None) -> bool:
        """Seal the batch of a ``call_many``. If it is no longer open, reply with that error and return False."""
        batch = self._batches.staging(request.token, "seal", request.batch)
        if batch is None:
            return False
        step.child, request.batch = batch.id, 0
        batch.meta[PARENT] = msgspec.to_builtins(ParentStep(request.task, key, 0 if root is None else root.id))
        if root is not None and self._may_cost(batch):
            definition, most = definition_of(batch.meta), self._reserve(step, root) / BILLION
            own = most if definition.max_cost is None else definition.max_cost
            put_definition(batch.meta, msgspec.structs.replace(definition, max_cost=min(most, own)))
        self._batches.seal(SealBatch(None, batch.id))
        self._keep(batch.id, request.task)
        return True

    def restart_batch(self, batch: Batch, step: StepRecord, root: Task | None) -> None:
        """Replay the rows that did not succeed. The others keep their results."""
        if root is not None and self._may_cost(batch):
            self._reserve(step, root)
        batch = self._table.batches.setdefault(batch.id, batch)
        self._table.visited.append(batch.id)
        if finished(batch) and not any(batch.ended.get(each) for each in _REPLAYABLE):
            # There is nothing to replay. Writing the finished batch again makes `Functions.settle` end the step.
            self._table.touch_batch(batch)
        else:
            self._control.act(Act(None, "replay", Scope("batch", batch.id)))

    def _may_cost(self, batch: Batch) -> bool:
        specs = self._table.executor.handlers
        return any(
            name.startswith(MODEL) or name not in specs or specs[name].reports_usage for name in handlers_of(batch)
        )

    def _reserve(self, step: StepRecord, root: Task) -> int:
        budget = budgets.budget_of(root)
        assert budget is not None
        budget.reserved = step.reserved = budgets.left(root)
        self._table.touch(root)
        return step.reserved

    def _keep(self, child: int, parent: int) -> None:
        self._table.commit.records.append(RecordChange(KEPT, f"{prefix_of(child)}{parent}", b""))
