"""What crosses the pipes between a lane and its workers: frames of msgpack, never pickle."""

import os
import struct
from collections.abc import Iterator
from typing import Any, Final

import msgspec

from wsaios.kernel.codec.text import storable
from wsaios.kernel.task import Failure
from wsaios.ports.engine import Attempt

_HEAD: Final = struct.Struct("<I")
TURN: Final = struct.Struct("<Q")
"""The number of a job in the pipe of turns: who reads it has the job, the worker or the lane that wants it back."""
_encode: Final = msgspec.msgpack.Encoder(enc_hook=repr).encode
_decode: Final = msgspec.msgpack.Decoder().decode
LogHandler = tuple[str, str, str]
"""What tells a handler of `logging` from others: the names of its logger, its class and its file; ``-``: it prints."""


class FunctionRef(msgspec.Struct, frozen=True, array_like=True):
    """Where a function is found: `name` inside `module`, or inside the program at `path` that was started.

    The path as the file system has it, which need not be text; empty for a program that was started as a module.
    """

    module: str
    name: str
    path: bytes | None = None

    @property
    def what(self) -> str:
        """What is imported for it, in words of the user."""
        return f"the program {storable(os.fsdecode(self.path))}" if self.path else f"module {self.module!r}"


class WorkerConfig(msgspec.Struct, array_like=True):
    """How a worker is set up: `pipes` for jobs, turns, orders and answers, and the file of its `Tail`.

    `log_levels` are by the names of loggers; `grace_s` is how long it may stay once it is let go; the rest as in
    `Processes`.
    """

    pipes: list[int]
    parent: int
    log_levels: dict[str, int]
    max_result_bytes: int
    nice: int = 0
    cpus: list[int] = []
    max_tasks: int = 0
    max_mib: int = 0
    grace_s: float = 1.0


class JobRow(Attempt, array_like=True, gc=False):
    """An attempt on its way."""


class HandlerInfo(msgspec.Struct, array_like=True):
    """A handler, told before its first job; jobs name it by its number.

    `log_handlers` are those of the scheduler's process, which has its module.
    """

    number: int
    name: str
    place: FunctionRef
    batched: bool
    context: str | None
    required: tuple[str, ...] = ()
    accepts: frozenset[str] | None = None
    log_handlers: list[LogHandler] = []


class Job(msgspec.Struct, array_like=True, gc=False):
    """One work; `introduces` comes with the first one of a handler."""

    seq: int
    handler: int
    rows: list[JobRow]
    timeout_s: float | None = None
    at_most_once: bool = False
    introduces: HandlerInfo | None = None
    metered: bool = False


class CancelJob(msgspec.Struct, array_like=True):
    """Over the control pipe: have this job end."""

    cancel: int


class RowOutcome(msgspec.Struct, array_like=True, gc=False):
    """How one attempt of a job ended."""

    task: int
    fence: int
    verdict: int
    result: bytes = b""
    failure: Failure | None = None
    retry_after_s: float = 0.0


class JobFinished(msgspec.Struct, array_like=True, tag=0, gc=False):
    """A job ended after `spent_us`; `tired`: nothing more is begun, another worker has to take the rest.

    `output` is the end of what it printed and logged.
    """

    seq: int
    spent_us: int
    tired: bool
    ends: list[RowOutcome]
    output: str = ""


class JobStarted(msgspec.Struct, array_like=True, tag=1):
    """The call of this job begins now; said of calls with a limit."""

    seq: int


class Imported(msgspec.Struct, array_like=True, tag=6):
    """The handler of this job is there now. Its call has not begun: the work has to be given again, to any worker."""

    seq: int


class JobProgress(msgspec.Struct, array_like=True, tag=2):
    """What a running handler said, for each row: task, fence, fraction, note, checkpoint, what it used."""

    notes: list[tuple[int, int, float | None, str, bytes | None, dict[str, float] | None]]


class LogMessage(msgspec.Struct, array_like=True, tag=3):
    """A record of `logging`; `extra` is where and when it was made, and what the caller and filters have added.

    `written`: a handler in the worker has taken it. `fields`: the message was a dict, as structlog makes them.
    """

    logger: str
    level: int
    message: str
    path: str
    line: int
    trace: str | None
    extra: dict[str, Any]
    written: bool = False
    fields: dict[str, Any] | None = None


class StructlogEvent(msgspec.Struct, array_like=True, tag=4):
    """An event of structlog."""

    level: str
    fields: dict[str, Any]


class WorkerReady(msgspec.Struct, array_like=True, tag=5):
    """The worker has started and takes jobs."""


Answer = JobFinished | Imported | JobStarted | JobProgress | LogMessage | StructlogEvent | WorkerReady

read_jobs: Final = msgspec.msgpack.Decoder(list[Job]).decode
read_order: Final = msgspec.msgpack.Decoder(CancelJob).decode
read_answer: Final[Any] = msgspec.msgpack.Decoder(Answer).decode


def framed(value: object) -> bytes:
    """The value as one frame; what msgpack has no form for goes as its repr."""
    data = _encode(value)
    return _HEAD.pack(len(data)) + data


def crosses(value: object) -> bool:
    """Whether the wire carries this, whatever it holds inside."""
    try:
        _decode(_encode(value))
    except Exception:  # noqa: BLE001  # the repr of what the user made may raise anything
        return False
    return True


class PipeFrameReader:
    """Cuts what comes out of a pipe into frames."""

    def __init__(self) -> None:
        self._rest = bytearray()

    def feed(self, data: bytes) -> Iterator[bytes]:
        """The frames that are whole now."""
        rest = self._rest
        rest += data
        at, size = 0, len(rest)
        while size - at >= _HEAD.size:
            (length,) = _HEAD.unpack_from(rest, at)
            end = at + _HEAD.size + length
            if end > size:
                break
            yield bytes(memoryview(rest)[at + _HEAD.size : end])
            at = end
        del rest[:at]
