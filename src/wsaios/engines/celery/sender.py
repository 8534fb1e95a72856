"""Run blocking calls to a broker in order, off the event loop."""

import asyncio
import threading
from collections.abc import Callable
from queue import SimpleQueue
from typing import Final

_CLOSE_S: Final = 2.0


class Sender:
    """A thread that makes the calls that it is given. A call that fails is dropped, with all that wait behind it."""

    def __init__(self, failed: Callable[[Exception], None]) -> None:
        self._failed = failed
        self._last: Callable[[], None] = lambda: None
        self._calls: SimpleQueue[Callable[[], object] | None] = SimpleQueue()
        self.put = self._calls.put
        self._thread = threading.Thread(target=self._run, name="wsaios-sender", daemon=True)
        self._thread.start()

    async def close(self, last: Callable[[], None]) -> None:
        """Wait briefly for the queued calls. The thread then calls `last`, even if one of them has failed."""
        self._last = last
        self.put(None)
        await asyncio.to_thread(self._thread.join, _CLOSE_S)

    def _run(self) -> None:
        self._call_all()
        self._last()

    def _call_all(self) -> None:
        while (call := self._calls.get()) is not None:
            try:
                call()
            except Exception as error:  # noqa: BLE001  # whatever must arrive is sent again
                self._failed(error)
                # Otherwise calls that each time out would pile up during an outage.
                while not self._calls.empty():
                    if self._calls.get() is None:
                        return
