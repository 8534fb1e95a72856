"""The client that a `Scheduler` becomes in a handler that runs on a worker or in a worker process.

There the handler's module has made a `Scheduler` that is never started. Its operations go to the ledger's leader as
requests of the running call.
"""

import asyncio
from contextlib import AbstractContextManager, nullcontext
from functools import cache
from typing import Any

from wsaios.definitions.calls import TaskBuilder
from wsaios.engines.local.slot_release import releasing_slot
from wsaios.kernel.storage.blobs import MAX_MODEL_BYTES
from wsaios.scheduler.requests import Request
from wsaios.sdk.client.call_transport import CallTransport
from wsaios.sdk.client.client import AsyncClient


class CallClient(AsyncClient):
    """An `AsyncClient` for whichever call uses it, on any event loop."""

    _watched_as = "scheduler"

    def __init__(self) -> None:
        self._call_transport = CallTransport()
        # The leader applies its own limits.
        self._calls = TaskBuilder(MAX_MODEL_BYTES)
        self._skip_leader_checks()

    def _token(self) -> str:
        return self._transport.session

    def _with_silent_leader(self, why: Any) -> Any:
        return why

    def _waiting_for(self, _request: Request[Any], /) -> AbstractContextManager[object]:
        # `ask_leader` reports these waits.
        return nullcontext()

    async def _pause(self, pause_s: float, /) -> None:
        with releasing_slot():
            await asyncio.sleep(pause_s)


@cache
def call_client() -> CallClient:
    """Return this process's `CallClient`."""
    return CallClient()
