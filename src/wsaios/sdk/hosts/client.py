"""`map` through a client, on the handlers and models of a running scheduler."""

import asyncio
from collections.abc import Callable, Coroutine, Iterator, Mapping
from typing import Any, Final, cast

from msgspec.structs import replace

from wsaios.batches.hosts.driver import TICK_S, Rows
from wsaios.batches.map.options import MapCall
from wsaios.batches.page_batches import refusing_other_schedulers
from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.plan.options.supplied import Supplied
from wsaios.inference.ocr_model import OCR_MODEL
from wsaios.kernel.errors import InvalidInput, Unacknowledged
from wsaios.kernel.message import option
from wsaios.kernel.reports.batch_progress import FoundBatch
from wsaios.kernel.tasks.task import MODEL, Batch
from wsaios.scheduler.requests import BatchLookUp, BatchOpen, BatchResume, HandlerOf, Request
from wsaios.sdk.hosts.shared import SharedHost
from wsaios.sdk.operations import Operations
from wsaios.transport.encoding import plain

Upload = Callable[[BatchOpen, Iterator[Mapping[str, object]]], Coroutine[Any, Any, object]]
_ADMIT_TICKS: Final = 600


class ClientHost(SharedHost):
    """A scheduler in another process. `upload` sends it a batch.

    A transport sends an upload again after a lost answer, so no two uploads may share a key. Each further batch of a
    plan therefore gets the plan's key with the first number that is free. A deleted batch frees its number.
    """

    may_be_service = True

    def __init__(self, client: Operations, upload: Upload) -> None:
        super().__init__(client)
        self._send_batch = upload
        self._free_number = self._newest_number = 0

    async def ask[A](self, request: Request[A], /) -> A:
        """Return the answer to a request. A key stands for the newest batch of its plan."""
        if isinstance(request, BatchLookUp):
            return cast("A", await self._newest(request.key))
        if isinstance(request, BatchResume):
            key = _numbered(request.key, self._newest_number)
            return cast("A", await super().ask(replace(request, key=key)))
        return await super().ask(request)

    async def stand_ins(self, call: MapCall) -> tuple[BatchRequest, Supplied]:
        """Also refuse the option ``ocr`` if the scheduler lacks its model, whether or not the input has a scan."""
        if call.request.ocr:
            with refusing_other_schedulers():
                await self.ask(HandlerOf(MODEL + OCR_MODEL))
        return await super().stand_ins(call)

    async def _newest(self, key: str) -> FoundBatch | None:
        newest: FoundBatch | None = None
        self._free_number = 0
        while (stored := await super().ask(BatchLookUp(_numbered(key, self._free_number)))) is not None:
            if newest is None or stored.batch.id > newest.batch.id:
                newest = stored
                self._newest_number = self._free_number
            self._free_number += 1
        return newest

    async def submit(self, handler: str, rows: Rows, options: dict[str, Any], key: str, meta: dict[str, Any]) -> Batch:
        """Accept the batch, with the options that ``batch run`` would set on its handler."""
        key = _numbered(key, self._free_number)
        await self._send_batch(BatchOpen(handler, plain(options | self._row_options), True, meta, key), rows())  # noqa: FBT003
        self._newest_number = self._free_number
        self._free_number += 1
        # On PostgreSQL, the scheduler knows the batch only once it has read it from the intake.
        for _ in range(_ADMIT_TICKS):
            if (stored := await super().ask(BatchLookUp(key))) is not None:
                return stored.batch
            await asyncio.sleep(TICK_S)
        raise Unacknowledged("the scheduler has not admitted the batch yet")

    def _sibling(self) -> ClientHost:
        return ClientHost(self._operations, self._send_batch)

    def _adds(self, name: str, call: MapCall) -> bool:
        if name in call.functions:
            field = option("handler" if name == call.request.callee else "then")
            raise InvalidInput(
                field, "a client cannot send a function; pass the name it's registered under in the scheduler"
            )
        return False


def _numbered(key: str, number: int) -> str:
    return f"{key}/{number}" if number else key
