"""A scheduler as a `Responder`, for gateways."""

from wsaios.scheduler.requests import Request
from wsaios.sdk.operations import Operations


class SchedulerResponder:
    """Answers requests in this process if the scheduler owns the ledger, and otherwise through the leader.

    Batch uploads and completion streams belong to one connection; use `submit_many` and `as_completed` for those.
    """

    def __init__(self, scheduler: Operations) -> None:
        self._scheduler = scheduler

    async def ask[A](self, request: Request[A]) -> A:
        """Return the answer to a request, or raise its error. A request's `token` may be left empty."""
        return await self._scheduler._send(request)  # noqa: SLF001  # not part of the public API
