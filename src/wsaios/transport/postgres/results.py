"""Task results for a client of a PostgreSQL ledger."""

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.kernel.ports.events import Closed
from wsaios.scheduler.runtime.waiters import Waiters
from wsaios.scheduler.service.storage.async_reads import AsyncReads
from wsaios.scheduler.service.waiting.result_loader import ResultLoader
from wsaios.scheduler.service.waiting.wait import result_of


class Results:
    """Looks up the outcomes of tasks in the ledger, and waits for unfinished tasks."""

    def __init__(self, reads: AsyncReads, waiters: Waiters) -> None:
        self._waiters = waiters
        self._loader = ResultLoader(reads)

    async def ended(self, task_id: int) -> Closed | None:
        """Return the outcome of a task, or None if it has not finished.

        Raises:
            UnknownTask: the task does not exist.
            LedgerUnavailable: the database is unreachable.
        """
        return await self._loader.of(task_id)

    async def awaited(self, task_id: int) -> bytes:
        """Wait for a task to finish and return its result as JSON. A `CompletionListener` must be listening.

        Raises:
            TaskFailed: the task did not succeed.
            UnknownTask: the task does not exist.
            LedgerUnavailable: the database is unreachable.
        """
        has_waited = False
        while True:
            future = self._waiters.task(task_id)
            try:
                closed = await self.ended(task_id) or await future
            except LedgerUnavailable:
                if not has_waited:
                    raise
                # The listener resolves the future when the database is back.
                closed = await future
            finally:
                self._waiters.drop(task_id, future)
            if closed is not None:
                return result_of(closed)
            has_waited = True
