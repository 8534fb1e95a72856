"""Storing what durable functions ask models, if `keep_requests` is set."""

from typing import Final

from wsaios.kernel.costs.accounts import kind_of
from wsaios.kernel.functions.durable import prefix_of
from wsaios.kernel.functions.transcript import REQUESTED, REQUESTS, CutRequest, piece_key, request_key
from wsaios.kernel.ids import decode
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import Flag, Task
from wsaios.scheduler.core.state.task_table import TaskTable

_MAX_TASKS: Final = 1000


class KeptRequests:
    """Writes each request in the commit that accepts its task, with the pieces that its function has not stored yet."""

    def __init__(self, table: TaskTable) -> None:
        self._table = table
        # The names of the stored pieces by task, least recently used first. A forgotten piece is only written again.
        self._stored: dict[int, set[bytes]] = {}

    def keep(self, parent: Task, child: Task, request: CutRequest) -> None:
        """Store the request of a new child, unless its parent works for a request to the gateway."""
        if self._serves_gateway(parent):
            return
        records = self._table.commit.records
        stored = self._stored.pop(parent.id, set())
        if not stored:
            records.append(RecordChange(REQUESTED, prefix_of(parent.id), b""))
        for name in sorted(request.pieces.keys() - stored):
            records.append(RecordChange(REQUESTS, piece_key(parent.id, name), request.pieces[name]))
            stored.add(name)
        records.append(RecordChange(REQUESTS, request_key(parent.id, child.id), request.record))
        assert child.body.durable is not None
        child.body.durable.keeps_answer = bool(child.body.then)
        self._stored[parent.id] = stored
        if len(self._stored) > _MAX_TASKS:
            del self._stored[next(iter(self._stored))]

    def forget(self, task_id: int) -> None:
        """Free the memory for a task that has ended."""
        self._stored.pop(task_id, None)

    def _serves_gateway(self, task: Task) -> bool:
        """Return whether a task is a gateway request or below one. Such a request is in memory until it ends."""
        above = self._table.lineages.of(task).above
        ancestors = [self._table.tasks.get(decode(name)) for name in above if kind_of(name) == "task"]
        return any(other is not None and other.body.flags & Flag.TRANSIENT for other in (task, *ancestors))
