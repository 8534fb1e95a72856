"""Replace the blob references in a model's arguments at dispatch, so that engines and workers never see one.

A *blob* is large content, such as an image, that is stored once and named in the arguments of tasks.
"""

from collections.abc import Awaitable, Callable
from typing import Final

from wsaios.kernel.errors import LedgerUnavailable
from wsaios.kernel.ports.engine import Attempt, Ended, Report, Verdict, Work
from wsaios.kernel.storage import blobs
from wsaios.kernel.storage.chunks import tenant_key
from wsaios.kernel.tasks.task import MODEL, Failure

_RETRY_S: Final = 1.0


def refer_to_blobs(works: list[Work]) -> bool:
    """Return whether any attempt may have a reference."""
    return any(
        blobs.MARK in attempt.payload for work in works if work.handler.startswith(MODEL) for attempt in work.attempts
    )


class References:
    """Reads blobs with `get`, by key. Resolved arguments may have at most `limit_bytes`."""

    def __init__(self, get: Callable[[str], Awaitable[bytes | None]], limit_bytes: int) -> None:
        self._get = get
        self._limit_bytes = limit_bytes

    async def resolve(self, works: list[Work]) -> tuple[list[Work], list[Report]]:
        """Replace the references in the attempts' arguments with the content of their blobs.

        Return the work that can run, and a failure report for each attempt whose arguments could not be resolved.
        """
        failed: list[Report] = []
        for work in works:
            if work.handler.startswith(MODEL):
                failures = [await self._resolve(attempt) for attempt in work.attempts]
                failed += filter(None, failures)
                work.attempts = [
                    attempt for attempt, failure in zip(work.attempts, failures, strict=True) if failure is None
                ]
        return [work for work in works if work.attempts], failed

    async def _resolve(self, attempt: Attempt) -> Ended | None:
        names = blobs.names_in(attempt.payload)
        if names and (size_bytes := blobs.resolved_size(attempt.payload)) > self._limit_bytes:
            return _refused(attempt, blobs.too_large(size_bytes, self._limit_bytes))
        contents = {}
        for name in names:
            try:
                content = await self._get(tenant_key(attempt.tenant, name))
            except LedgerUnavailable as error:
                failure = Failure(type(error).__name__, str(error))
                return Ended(attempt.task, attempt.fence, Verdict.RETRY_AFTER, failure=failure, retry_after_s=_RETRY_S)
            if content is None:
                return _refused(attempt, f"this tenant has no stored content {name}; submit the content itself")
            contents[name] = content
        attempt.payload = blobs.resolved(attempt.payload, contents)
        return None


def _refused(attempt: Attempt, reason: str) -> Ended:
    return Ended(attempt.task, attempt.fence, Verdict.GIVEN_UP, failure=Failure("InvalidInput", f"arguments: {reason}"))
