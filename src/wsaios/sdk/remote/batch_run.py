"""``batch run`` on the scheduler that owns the ledger. Results are read from the ledger itself."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager
from typing import Any, Final

from msgspec.structs import replace

from wsaios.bootstrap.ledgers import ledger_of
from wsaios.bootstrap.settings import Settings
from wsaios.kernel.blobs import STORED_RESULT
from wsaios.kernel.ids import IdRange
from wsaios.kernel.task import Batch, Outcome
from wsaios.ledger.failpoint_exit import from_environment
from wsaios.scheduler.planning.batch_options import declared
from wsaios.scheduler.service.blobs import BlobReader
from wsaios.sdk.batch.driver import FileHost
from wsaios.sdk.batch.plan import with_request_lines
from wsaios.sdk.batch.request import BatchRequest, check_combination
from wsaios.sdk.batch.supplied import Supplied
from wsaios.sdk.map.options import MapCall, RunOptions
from wsaios.sdk.remote.client import AsyncClient
from wsaios.sdk.remote.map import RemoteScheduler
from wsaios.tables.input_file import open_source

_PAGE: Final = 1000


class OwningScheduler(RemoteScheduler, FileHost):
    """The scheduler in another process that owns the ledger at `url`."""

    def __init__(self, url: str) -> None:
        self._client = AsyncClient(url)
        super().__init__(self._client, self._client._upload_batch)  # noqa: SLF001  # not part of the public API
        self.url = url
        self.ledger = ledger_of(url, Settings())
        self.failpoint = from_environment(os.environ.get("WSAIOS_FAILPOINT"))

    async def for_command(self, request: BatchRequest, *, has_grace: bool) -> tuple[BatchRequest, Supplied]:
        """Return what `stand_ins` does, for the options of the command."""
        given = [name for name in ("config", *declared(BatchRequest)) if getattr(request, name)]
        given += ["grace_s"] if has_grace else []
        # In the OpenAI Batch format, the input names the model.
        file = open_source(request.source) if request.model is None and request.handler is None else None
        named = request if file is None else with_request_lines(request, file)[0]
        check_combination(named)
        _, supplied = await self.stand_ins(MapCall(named, RunOptions(), {}, {name: name for name in given}))
        return replace(request, lane=None), replace(supplied, rows=file, writes_file=True)

    async def stop(self) -> None:
        """Close the connections."""
        await self._client.aclose()

    def exclusive(self, name: str) -> AbstractAsyncContextManager[Any]:
        """Return a lock that all clients of the scheduler share."""
        return self._client.lock(name)

    async def outcomes(self, batch: Batch) -> AsyncIterator[tuple[Outcome, bytes]]:
        """Yield the outcome and the encoded result of each finished row, in input order."""
        reads = await asyncio.to_thread(self.ledger.reads)
        blobs = BlobReader(reads, asyncio.to_thread)
        for part in (IdRange(*each) for each in batch.ranges):
            first = part.first
            while page := await asyncio.to_thread(reads.outcomes, first, part.last, _PAGE):
                for outcome, result in page:
                    if part.place_of(outcome.id) is not None:
                        yield outcome, await blobs.result(result) if result.startswith(STORED_RESULT) else result
                first = page[-1][0].id + 1
