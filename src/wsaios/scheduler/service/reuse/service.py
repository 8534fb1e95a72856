"""Carry out the searches that the core requests, and send it what they find."""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from wsaios.kernel.blobs import STORED_RESULT
from wsaios.kernel.clock import Clock
from wsaios.kernel.errors import LedgerUnavailable, NotRunning, Unacknowledged, WsaiosError
from wsaios.kernel.ports.events import EndSearch, Event, ReuseAnswers, Token, WriteRecords
from wsaios.kernel.ports.ledger import Reads
from wsaios.kernel.reuse import FoundAnswer, Search
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.blobs import BlobReader
from wsaios.scheduler.service.inspect import Read
from wsaios.scheduler.service.posting import post
from wsaios.scheduler.service.reuse.search import search_for_batch

_EVENTS_IN_FLIGHT: Final = 3
_RETRY_S: Final = 0.5


class ReuseService:
    """Runs each search on the thread that reads the ledger, a step at a time, so that other queries get their turn."""

    def __init__(self, loop: Loop, reads: Reads, read: Read, clock: Clock) -> None:
        self._loop = loop
        self._reads = reads
        self._read = read
        self._clock = clock
        self._blobs = BlobReader(reads, read)
        self._running: dict[int, asyncio.Task[None]] = {}

    def start(self, searches: list[Search]) -> None:
        """Start each search, in place of an earlier one for the same batch."""
        for search in searches:
            if search.batch in self._running:
                self._running[search.batch].cancel()
            task = self._running[search.batch] = asyncio.get_running_loop().create_task(self._run(search))
            task.add_done_callback(partial(self._forget, search.batch))

    def stop(self) -> None:
        """Abandon all searches. The next owner of the ledger starts them again."""
        for task in self._running.values():
            task.cancel()

    def _forget(self, batch: int, task: "asyncio.Task[None]") -> None:
        if self._running.get(batch) is task:
            del self._running[batch]

    async def _run(self, search: Search) -> None:
        error = ""
        while self._loop.running():
            try:
                await self._search(search)
                break
            except (LedgerUnavailable, Unacknowledged, NotRunning):
                await asyncio.sleep(_RETRY_S)
            except Exception as cause:  # noqa: BLE001  # whatever it is, the batch must not wait forever
                error = f"{type(cause).__name__}: {cause}"
                break
        # If this is lost, so is the core that asked, and the next one asks again.
        with suppress(WsaiosError):
            await post(self._loop, lambda token: EndSearch(token, search, error))

    async def _search(self, search: Search) -> None:
        steps = search_for_batch(self._reads, search, self._clock.now_us())
        sent: deque[asyncio.Future[Any]] = deque()
        while (step := await self._read(next, steps, None)) is not None:
            if step.records:
                await self._send(sent, partial(WriteRecords, changes=step.records))
            async for answers in self._with_content(step.answers):
                await self._send(sent, partial(ReuseAnswers, search=search, answers=answers))
        for each in sent:
            await each

    async def _with_content(self, answers: list[FoundAnswer]) -> AsyncIterator[list[FoundAnswer]]:
        """Yield the answers in lists, with their results read from blobs where necessary.

        The small answers come in one list. Each answer that was read from a blob comes in a list of its own.
        """
        if small := [each for each in answers if not each.result.startswith(STORED_RESULT)]:
            yield small
        for each in answers:
            if each.result.startswith(STORED_RESULT):
                yield [replace(each, result=await self._blobs.result(each.result))]

    async def _send(self, sent: "deque[asyncio.Future[Any]]", make: Callable[[Token], Event]) -> None:
        """Post an event without awaiting its commit, so that the search goes on in the meantime."""
        while len(sent) >= _EVENTS_IN_FLIGHT:
            await sent.popleft()
        sent.append(post(self._loop, make))
        # Mark the exception as retrieved: a search that is abandoned awaits none of them.
        sent[-1].add_done_callback(lambda done: done.cancelled() or done.exception())
