"""Warn about handlers whose tasks have a `max_cost` but count nothing towards it."""

from functools import partial
from typing import Final

from wsaios.kernel.costs.accounts import ACCOUNTS, prefix_of, statement_of
from wsaios.kernel.costs.usage import NOTHING
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.ledger import QueryResult
from wsaios.kernel.tasks.task import MODEL, Flag, Task
from wsaios.scheduler.core.dispatch.spending.account_book import records_of
from wsaios.scheduler.core.state.task_table import TaskTable

_REMEDY: Final = (
    "requests from an ordinary client are outside the cap; give the client an http_client from wsaios.clients, "
    "or report what the task spends with context.used(cost=…), with 0 where it spends nothing"
)


class UnusedCaps:
    """Checks each capped task that succeeds, until its handler has been warned about.

    A task that returns early looks the same as one that pays through its own client, so both are reported.
    """

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        self._warned: set[str] = set()

    def check(self, task: Task) -> None:
        """Warn if a capped task that has just succeeded has neither reported usage nor started other work."""
        table = self._table
        handler = table.shards[task.shard].handler
        if handler in self._warned or handler.startswith(MODEL):
            return
        body = task.body
        name = encode(task.id)
        if body.spend is not None or body.flags & Flag.STARTED_WORK or table.lineages.joins.joined_by(name):
            return
        if body.durable is None and not body.flags & Flag.OUTLIVED:
            self._warn(handler, name)
        else:
            # The usage of attempts that were suspended or interrupted is only in the task's account.
            table.ask(records_of(ACCOUNTS, prefix_of(name)), partial(self._account_loaded, handler, name))

    def _account_loaded(self, handler: str, name: str, answer: QueryResult) -> None:
        if statement_of(answer.records).below == NOTHING:
            self._warn(handler, name)

    def _warn(self, handler: str, name: str) -> None:
        # Several tasks may have been waiting for their accounts.
        if handler in self._warned:
            return
        self._warned.add(handler)
        self._table.warn("a task with max_cost has counted nothing", handler=handler, task=name, reason=_REMEDY)
