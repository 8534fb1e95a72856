"""A buffer of finished tasks for a caller that follows many tasks."""

import asyncio
from collections import deque
from collections.abc import Iterator
from typing import Final

from wsaios.kernel.ports.events import Closed
from wsaios.scheduler.service.waiting.id_set import IdSet

_MAX_BUFFERED: Final = 100_000


class CompletionBuffer:
    """Buffers tasks that finished since the last read. After an overflow the caller reads them from the ledger."""

    def __init__(self) -> None:
        self.signal = asyncio.Event()
        self._ended: deque[tuple[int, int]] = deque()
        self._missed = True

    def add(self, closed: list[Closed], ids: IdSet) -> None:
        """Buffer the finished tasks that are in `ids`, and mark them there. An empty list means some were missed."""
        self._missed = self._missed or not closed or len(self._ended) >= _MAX_BUFFERED
        if len(self._ended) < _MAX_BUFFERED:
            for completion in closed:
                if ids.mark(completion.outcome.id):
                    self._ended.append((completion.outcome.id, completion.outcome.state))
        self.signal.set()

    def must_read_ledger(self) -> bool:
        """Return whether the caller must read from the ledger, and clear that flag."""
        missed = self._missed
        self._missed = False
        return missed

    def take(self) -> Iterator[tuple[int, int]]:
        """Remove and yield the buffered (id, state) pairs."""
        while self._ended:
            yield self._ended.popleft()

    def more(self) -> bool:
        """Return whether the caller has something to process without waiting."""
        return self._missed or bool(self._ended)
