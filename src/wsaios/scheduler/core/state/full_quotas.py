"""Explain a gateway request that could not start because its tenant's own tasks fill the tenant's quota."""

from typing import Final

from wsaios.kernel.providers.online_failures import QUOTA_FULL
from wsaios.kernel.tasks.task import MODEL, Failure, Shard, lane_of
from wsaios.scheduler.core.state.working_set import WorkingSet

_REMEDY: Final = (
    "a task that calls the gateway over HTTP keeps its place while it waits, so call the model with context.call, "
    "or keep the handler's running limit below the quota"
)


class FullQuotas:
    """Gives such a request a failure that names the cause, and logs one warning for each tenant."""

    def __init__(self, table: WorkingSet) -> None:
        self._table = table
        self._warned: set[str] = set()

    def failure_of(self, shard: Shard) -> Failure | None:
        """Return the failure for a gateway request that expires now, or None if that has another cause."""
        executor = self._table.executor
        limiters = executor.slots.limiters.of(shard, lane_of(shard, executor.handlers))
        quota = next((limiter for limiter in limiters if limiter.of_tenant), None)
        if quota is None or quota.running < quota.most:
            return None
        # If only model calls fill the quota, it is simply busy. Other tasks may be waiting for this very request.
        handlers = sorted(handler for handler in quota.running_handlers() if not handler.startswith(MODEL))
        if not handlers:
            return None
        cause = f"the tenant {shard.tenant!r} fills its quota (running = {quota.most}) with its own tasks"
        if shard.tenant not in self._warned:
            self._warned.add(shard.tenant)
            self._table.warn(
                f"a gateway request did not start, because {cause}", handlers=", ".join(handlers), remedy=_REMEDY
            )
        return Failure(QUOTA_FULL, f"The call did not start in time, because {cause}; {_REMEDY}.")
