"""Keep the stored answer of a request that the function has given up from winning its race at the next start.

The journal records a cancelled request when the function goes on to another step. If the function fails instead, as
after a guardrail's exception, the request gets an `ABANDONED` record, which outlives the retry.

That doesn't apply after a `TimeoutError`, so that the retry gets its answer at once. A held answer's wait counts
towards the handler's timeouts, and an answer that has been delivered isn't held again.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from wsaios.engines.invoke.durable.earlier_steps import EarlierSteps
from wsaios.engines.invoke.durable.errors import causes
from wsaios.kernel.functions.step_names import ABANDONED, CANCELLED, TAKEN_UP


@dataclass
class _Request:
    offers_tools: bool
    is_held: bool
    cancellation: asyncio.CancelledError | None = None


class UnansweredRequests:
    """The requests of one block that are in progress or were cancelled."""

    def __init__(self) -> None:
        self._requests: dict[str, _Request] = {}

    @contextmanager
    def waiting(self, stored_name: str, *, offers_tools: bool, is_held: bool) -> Iterator[None]:
        """Follow a request until it has an answer or an error."""
        request = self._requests[stored_name] = _Request(offers_tools, is_held)
        try:
            yield
        except asyncio.CancelledError as cancellation:
            request.cancellation = cancellation
            raise
        finally:
            if request.cancellation is None:
                del self._requests[stored_name]

    def has_any(self) -> bool:
        """Return whether there is such a request."""
        return bool(self._requests)

    def records_after(self, error: Exception) -> list[str]:
        """Return the names of the records to save for a block that ends with this error.

        After a timeout, the next attempt wants the answers at once. So it does if a parallel branch has failed, but
        that branch may be a guardrail, so an answer that could call a tool is still held.
        """
        errors = list(causes(error))
        requests = self._requests.copy()
        if any(isinstance(cause, TimeoutError) for cause in errors):
            # If the hold itself has run into the timeout, it would do so in every attempt.
            timed_out = [name for name, request in requests.items() if request.cancellation in errors]
            return [name + TAKEN_UP for name in timed_out if requests[name].is_held]
        has_failed_branch = any(isinstance(cause, ExceptionGroup) for cause in errors)
        return [
            name + ABANDONED
            for name, request in requests.items()
            if request.offers_tools or (request.cancellation is not None and not has_failed_branch)
        ]


def was_given_up(earlier: EarlierSteps, stored_name: str) -> bool:
    """Return whether an earlier start has given up a request, and no later one has waited for its answer after all."""
    has_record = stored_name + CANCELLED in earlier.ended or stored_name + ABANDONED in earlier.ended
    return has_record and stored_name + TAKEN_UP not in earlier.ended
