"""The messages between the scheduler's process and a model's worker. Each is msgpack, preceded by its length."""

from typing import Any, Final, Literal

import msgspec

from wsaios.inference.errors import InvalidRequest, ModelError
from wsaios.inference.placement import Placement
from wsaios.kernel.codec.vectors import from_msgpack, to_msgpack
from wsaios.kernel.ports.model import ModelInput, ModelOutput, UnusableAnswer

HEADER_BYTES: Final = 8
Method = Literal["generate", "stream", "embed"]


class Load(msgspec.Struct, tag=True):
    """Create the `Runner` named ``MODULE:CLASS`` with these keyword arguments. This is the first request."""

    number: int
    runner: str
    arguments: dict[str, Any]


class Run(msgspec.Struct, tag=True):
    """Call the model. With `ends_early`, it also sends each output that is ready before the others."""

    number: int
    method: Method
    inputs: list[ModelInput]
    ends_early: bool = False


class Cancel(msgspec.Struct, tag=True):
    """Stop a request early. It still gets a final reply. With `index`, stop only that input."""

    number: int
    index: int | None = None


class Failure(msgspec.Struct, tag=True):
    """An exception, as its class name and message."""

    kind: str
    message: str

    def exception(self) -> Exception:
        """Return the exception to raise in the scheduler's process."""
        for known in (InvalidRequest, UnusableAnswer):
            if self.kind == known.__name__:
                return known(self.message)
        return ModelError(f"{self.kind}: {self.message}")


class Output(msgspec.Struct, tag=True):
    """The result for one input. A `Vector` travels as its bytes."""

    output: ModelOutput

    def __post_init__(self) -> None:
        if isinstance(value := self.output.value, msgspec.msgpack.Ext):
            self.output = msgspec.structs.replace(self.output, value=from_msgpack(value.code, value.data))


class Reply(msgspec.Struct):
    """A piece of the streamed text of input `index`, or its `early` output, or else the last reply to `number`.

    After a `failure` that `is_fatal`, the worker can answer nothing more.
    """

    number: int
    piece: str | None = None
    early: Output | None = None
    results: list[Output | Failure] = []
    failure: Failure | None = None
    is_fatal: bool = False
    placement: Placement | None = None
    index: int = 0

    @property
    def is_last(self) -> bool:
        """Whether the request has ended."""
        return self.piece is None and self.early is None


def framed(message: object) -> bytes:
    """Encode a message with its length."""
    body = msgspec.msgpack.encode(message, enc_hook=to_msgpack)
    return len(body).to_bytes(HEADER_BYTES) + body
