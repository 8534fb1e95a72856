"""The ports through which a scheduler counts the work that runs, triggers and events create for a tenant."""

from contextlib import AbstractContextManager
from typing import Protocol


class TenantQuotas(Protocol):
    """The room in each tenant's quotas on waiting tasks and stored bytes. No method waits or does I/O."""

    def has_room(self, tenant: str, tasks: int = 1, runs: int = 0) -> bool:
        """Return whether this many more tasks and runs fit. It is False until the tenant's use has been measured.

        An amount above the whole quota counts as the whole quota, so that nothing waits for room that cannot come.
        """

    def take(self, tenant: str, tasks: int, size_bytes: int, runs: int = 0) -> None:
        """Count work that is about to be created.

        Raises:
            QuotaExceeded: it does not fit, and nothing was counted.
        """

    def storing(self, tenant: str, size_bytes: int) -> AbstractContextManager[None]:
        """Like `take`, for data that may not reach the ledger until the block ends."""


class CreatedWorkQuotas(TenantQuotas, Protocol):
    """All quotas that a server gives its scheduler: those of the core, and a check that may wait for a measurement."""

    async def check_child(self, tenant: str, depth: int) -> None:
        """Raise `QuotaExceeded` if the tenant may not start a child run at this depth, from 1."""
