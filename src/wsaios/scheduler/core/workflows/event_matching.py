"""Incremental matching of events to workflow steps, so that expensive filters do not delay other work."""

from collections import deque
from collections.abc import Generator
from functools import partial
from typing import Final

from wsaios.kernel.ports.ledger import Query, QueryResult
from wsaios.scheduler.core.state.task_table import TaskTable

STEP_BUDGET: Final = 200_000
"""Budget per core step for filters, and again for starting workflow steps, in expression cost units: about 10 ms."""
Pause = Query | None
"""What a search yields: a query for the ledger, or None at a point where it may be interrupted."""
Search = Generator[Pause, QueryResult]


class EventMatcher:
    """Runs searches within a budget per core step: round-robin between queues, and in order within a queue.

    A search is a generator. It yields None where it may be interrupted, or a ledger query whose answer is sent back to
    it, and it reports its cost through `spent`. A queue's id is a run id, or 0 for searches over all runs.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self._queues: dict[int, deque[Search]] = {}
        self._runnable_queues: deque[int] = deque()
        # By queue, the ledger's answer that its first search has yet to receive.
        self._answers: dict[int, QueryResult] = {}
        self._budget = STEP_BUDGET
        self.suspended = False
        """Whether to stop requesting core steps, because the scheduler is shutting down."""

    def add(self, queue: int, search: Search) -> None:
        """Append a search to a queue. If it is the first, run it now as far as the budget allows."""
        self._table.active.workflows = True
        searches = self._queues.setdefault(queue, deque())
        searches.append(search)
        if len(searches) == 1:
            self._runnable_queues.append(queue)
            self._run_queues()

    def busy(self, queue: int) -> bool:
        """Return whether a queue has unfinished searches."""
        return queue in self._queues

    def idle(self) -> bool:
        """Return whether all searches have finished, and this core step has spent none of its budget."""
        return not self._queues and self._budget == STEP_BUDGET

    def more(self) -> bool:
        """Return whether a search could continue immediately."""
        return bool(self._runnable_queues) and not self.suspended

    def spent(self, cost: int) -> None:
        """Charge expression cost units to the current core step's budget."""
        self._budget -= cost

    def run(self) -> None:
        """Reset the budget for a new core step and continue the searches."""
        self._budget = STEP_BUDGET
        if self._runnable_queues:
            self._run_queues()

    def _run_queues(self) -> None:
        while self._runnable_queues and self._budget > 0:
            queue = self._runnable_queues.popleft()
            if self._run_queue(queue, self._queues[queue]):
                self._runnable_queues.append(queue)

    def _run_queue(self, queue: int, searches: deque[Search]) -> bool:
        """Run a queue's searches in order. Return True if it ran out of budget and needs another turn."""
        answer = self._answers.pop(queue, None)
        while self._budget > 0:
            try:
                query = next(searches[0]) if answer is None else searches[0].send(answer)
            except StopIteration:
                searches.popleft()
                if not searches:
                    del self._queues[queue]
                    return False
                query = None
            answer = None
            if query is not None:
                self._table.ask(query, partial(self._answered, queue))
                return False
        return True

    def _answered(self, queue: int, answer: QueryResult) -> None:
        self._answers[queue] = answer
        self._runnable_queues.append(queue)
