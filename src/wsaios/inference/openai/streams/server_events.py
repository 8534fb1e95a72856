"""Read Server-Sent Events: find their data in the bytes of a response, and limit the silence between them."""

import asyncio
import time
from typing import Final

import aiohttp

_TIMEOUTS_WITHOUT_EVENT: Final = 5
"""Keep-alive comments show that a stream's server is up, but must not hold a call for ever."""


class EventReader:
    """Reads the events of one response, until `close`. Source: the HTML standard, section 9.2.6.

    One timer watches the whole stream, because a new timeout for each token would cost more than decoding it.
    """

    def __init__(self, content: aiohttp.StreamReader, silence_s: float) -> None:
        self._content = content
        self._silence_s = silence_s
        self._unfinished_line = b""
        self._data_lines: list[bytes] = []
        self._deadline_s: float | None = None
        self._timer = asyncio.get_running_loop().call_later(silence_s, self._check_silence)

    async def read(self) -> list[bytes]:
        """Wait for events, and return the data of each that has arrived; none at the end of the response.

        Raises:
            TimeoutError: the server was silent for too long.
        """
        now_s = time.monotonic()
        latest_s = now_s + _TIMEOUTS_WITHOUT_EVENT * self._silence_s
        while now_s < latest_s:
            self._deadline_s = now_s + self._silence_s
            received = await self._content.readany()
            self._deadline_s = None
            if not received:
                return []
            if events := self._parse(received):
                return events
            now_s = time.monotonic()
        raise TimeoutError

    def close(self) -> None:
        """Stop the timer."""
        self._timer.cancel()

    def _parse(self, received: bytes) -> list[bytes]:
        events = []
        lines = (self._unfinished_line + received).split(b"\n")
        self._unfinished_line = lines.pop()
        for line in lines:
            if line.startswith(b"data:"):
                self._data_lines.append(line[len(b"data:") :].strip())
            elif line.startswith(b"error:"):
                # Until late 2025, llama.cpp sent an error in this field, and then ended the stream as usual.
                events.append(b'{"error":%s}' % line[len(b"error:") :])
            elif not line.strip():
                if any(self._data_lines):
                    events.append(b"\n".join(self._data_lines))
                self._data_lines = []
        return events

    def _check_silence(self) -> None:
        # Without a deadline, the caller is busy with earlier events, and that time does not count.
        left_s = self._silence_s if self._deadline_s is None else self._deadline_s - time.monotonic()
        if left_s > 0:
            self._timer = asyncio.get_running_loop().call_later(left_s, self._check_silence)
        else:
            self._content.set_exception(TimeoutError())
