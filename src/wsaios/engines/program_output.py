"""Collect what the program of a `command` step prints, for its task's log and for its result."""

import asyncio
from collections import deque
from typing import Any, Final

import msgspec

from wsaios.config.secrets import without_secrets
from wsaios.engines.invoke.call_log import LoggingCall, add_output
from wsaios.engines.program import Finished
from wsaios.kernel.tasks.task_log import MAX_LINES
from wsaios.kernel.workflows.command_step import KEPT_BYTES, WHOLE_STDOUT

_STREAMS: Final = {1: "stdout", 2: "stderr"}
_FLUSH_S: Final = 0.25
"""Lines are decoded and redacted only this often, because a program may print far more than a log keeps."""


class ProgramOutput:
    """Logs a program's last lines without `secrets`, and keeps its standard output while that fits `result_bytes`."""

    def __init__(self, call: LoggingCall, secrets: frozenset[str], result_bytes: int) -> None:
        self._call = call
        self._secrets = secrets
        self._result_bytes = result_bytes
        self._stdout: bytearray | None = bytearray() if result_bytes else None
        self._unfinished = dict.fromkeys(_STREAMS, b"")
        self._lines: deque[tuple[int, bytes]] = deque(maxlen=MAX_LINES)
        self._line_count = 0

    def receive(self, fd: int, data: bytes) -> None:
        """Take the next bytes of a stream. Call this on an event loop."""
        if fd == 1 and self._stdout is not None:
            self._stdout += data
            if len(self._stdout) > self._result_bytes:
                self._stdout = None
        # A progress bar ends its lines with a carriage return.
        *lines, rest = (self._unfinished[fd] + data).replace(b"\r", b"\n").split(b"\n")
        self._unfinished[fd] = rest[:KEPT_BYTES]
        was_empty = not self._lines
        self._add(fd, lines)
        if was_empty and self._lines:
            asyncio.get_running_loop().call_later(_FLUSH_S, self._flush)

    def close(self) -> None:
        """Log the remaining lines, including those without a line break."""
        for fd, rest in self._unfinished.items():
            self._add(fd, [rest])
        self._flush()

    def result(self, finished: Finished) -> dict[str, Any]:
        """Return the task's result, with all of the standard output if that fits."""
        result = finished._asdict()
        if not finished.truncated or self._stdout is None:
            return result
        whole = result | {"stdout": self._stdout.decode(errors="replace"), WHOLE_STDOUT: True}
        return whole if len(msgspec.json.encode(whole)) <= self._result_bytes else result

    def _add(self, fd: int, lines: list[bytes]) -> None:
        printed = list(filter(None, lines))
        self._line_count += len(printed)
        self._lines.extend((fd, line) for line in printed[-MAX_LINES:])

    def _flush(self) -> None:
        lines = [
            (_STREAMS[fd], without_secrets(line.decode(errors="replace"), self._secrets)) for fd, line in self._lines
        ]
        add_output(self._call, lines, self._line_count - len(lines))
        self._lines.clear()
        self._line_count = 0
