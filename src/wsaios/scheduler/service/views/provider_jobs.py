"""What the core knows about jobs. A *job* is one provider batch: rows sent together to a provider's batch API."""

from collections.abc import Iterable, Mapping

from wsaios.kernel.providers.provider_batch import Job, Ref
from wsaios.scheduler.runtime.loop import Loop


class ProviderJobsView:
    """Reads the loop's current core. While there is none, it gives no reason to cancel or hold back any rows."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop

    def open_jobs(self) -> Mapping[str, Job]:
        """Return the open jobs, by token."""
        core = self._loop.core
        return {} if core is None else core.cycle.provider_rows.jobs

    def inherited_tokens(self) -> set[str]:
        """Return the tokens of the jobs that the core found in the ledger when it was built."""
        core = self._loop.core
        return set() if core is None else core.cycle.provider_rows.inherited_jobs

    def are_abandoned(self, attempts: Iterable[Ref]) -> bool:
        """Return whether no task waits for any of these attempts any more."""
        core = self._loop.core
        return core is not None and not any(map(core.cycle.provider_rows.is_live, attempts))

    def is_late(self, batch_id: int) -> bool:
        """Return whether a batch's jobs have to be cancelled, so that it finishes in time."""
        core = self._loop.core
        return core is not None and core.cycle.provider_rows.is_late(batch_id)

    def is_untried(self, batch_id: int, handler: str) -> bool:
        """Return whether a large batch has yet to show that its handler's rows can succeed."""
        core = self._loop.core
        return core is not None and core.cycle.provider_rows.is_untried(batch_id, handler)

    def may_send(self, batch_id: int, tenant: str, handler: str) -> bool:
        """Return whether rows of a batch may be sent to the provider now."""
        core = self._loop.core
        return core is None or core.cycle.may_send(batch_id, tenant, handler)

    def has_ready_rows(self, batch_id: int) -> bool:
        """Return whether rows of a batch are waiting to be put into a job."""
        core = self._loop.core
        return core is not None and core.cycle.provider_rows.has_ready(batch_id)

    def has_other_activity(self, batch_id: int) -> bool:
        """Return whether a batch has direct calls running, or is looking up earlier answers."""
        core = self._loop.core
        if core is None:
            return False
        return core.reuse.is_busy(batch_id) or any(shard.batch == batch_id for shard in core.executor.slots.shards())

    def at_most_once(self, task_ids: Iterable[int], handler: str) -> set[int]:
        """Return those of a handler's tasks that have the option ``at_most_once``."""
        core = self._loop.core
        if core is None:
            return set()
        tasks = filter(None, map(core.table.tasks.get, task_ids))
        return {task.id for task in tasks if core.executor.options(task, handler).at_most_once}
