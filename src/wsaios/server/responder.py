"""Answers every request for the gateways, whether the scheduler owns the ledger or stands by."""

# ruff: noqa: SLF001  # this package composes a Scheduler with the gateways, through what is not its public API

import asyncio
from itertools import count
from typing import Any, Final
from uuid import uuid4

import msgspec

from wsaios.api.requests import A, BatchAbort, BatchFind, BatchOpen, BatchRows, BatchSeal, Request, TriggerAct
from wsaios.kernel.errors import InvalidInput
from wsaios.sdk.embedded.scheduler import Scheduler
from wsaios.transport.connect import OpenUpload, open_upload

_ADMISSION_POLLS: Final = 500
_POLL_S: Final = 0.02
_FIRST_FORWARDED: Final = 1 << 62
"""Handles of forwarded uploads start here, far above those of the scheduler's own dispatcher."""


class GatewayResponder:
    """Adds batch uploads on a standby to what a scheduler forwards by itself."""

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._uploads: dict[int, tuple[OpenUpload, str]] = {}
        self._handles = count(_FIRST_FORWARDED)

    async def ask(self, request: Request[A]) -> A:
        """Return the answer to a request, or raise its error."""
        scheduler = self._scheduler
        answer: Any
        if isinstance(request, TriggerAct):
            answer = await scheduler._send_to_triggers(request)
        elif isinstance(request, BatchOpen) and scheduler.standby is not None and scheduler.standby.waiting:
            # A client finds its upload again by its key after a lost connection.
            keyed = msgspec.structs.replace(request, key=request.key or f"client:{uuid4()}")
            answer = next(self._handles)
            self._uploads[answer] = await open_upload(scheduler.standby.client._transport, keyed), request.key
        elif isinstance(request, BatchRows | BatchSeal | BatchAbort) and request.handle >= _FIRST_FORWARDED:
            answer = await self._forward(request)
        else:
            answer = await scheduler._send(request)
        found: A = answer
        return found

    async def _forward(self, request: BatchRows | BatchSeal | BatchAbort) -> Any:
        if request.handle not in self._uploads:
            raise InvalidInput("handle", f"{request.handle} is not an open upload")
        upload, key = self._uploads[request.handle]
        if isinstance(request, BatchRows):
            return await upload.add(request.rows)
        answer = await (upload.seal() if isinstance(request, BatchSeal) else upload.abort())
        self._uploads.pop(request.handle, None)
        # On PostgreSQL a repeated request finds the batch by its key only after the owner has admitted it.
        for _ in range(_ADMISSION_POLLS if key and answer is not None else 0):
            if await self._scheduler._send(BatchFind(key)) is not None:
                break
            await asyncio.sleep(_POLL_S)
        return answer
