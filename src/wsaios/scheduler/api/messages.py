"""The frames that carry requests and answers between processes."""

import re
from functools import cache
from typing import (
    Annotated,
    Any,
    Final,
    get_args,
)

import msgspec

from wsaios.kernel.errors import InvalidInput
from wsaios.scheduler.api.errors import EncodedError
from wsaios.scheduler.requests import (
    AnyRequest,
    Request,
)

PROTOCOL: Final = 3
STOPPING: Final = "it is stopping"
"""The reason in the `Closing` of a scheduler that stops. Clients compare it, so it must not change."""
_encode: Final = msgspec.msgpack.Encoder().encode
_REQUEST_DECODER: Final = msgspec.msgpack.Decoder(AnyRequest)
_FIELD_INDEX: Final = re.compile(r"\$\[(\d+)\]")


def encode_request(message: msgspec.Struct) -> bytes:
    """Validate and encode a request, or a frame that carries one.

    Raises:
        InvalidInput: a field has the wrong type or cannot be encoded.
    """
    try:
        request = message.ask if isinstance(message, RequestFrame) else message
        if not getattr(request, "prechecked", False):
            # Encoding checks no types, so decode the request once, as the scheduler will.
            _REQUEST_DECODER.decode(_encode(request))
        return _encode(message)
    except msgspec.ValidationError as error:
        # Index 0 of the encoded array is the tag, so the fields start at index 1.
        position = _FIELD_INDEX.search(str(error))
        field = request.__struct_fields__[int(position[1]) - 1] if position else "options"
        raise InvalidInput(field, str(error).partition(" - at ")[0]) from error
    except (TypeError, OverflowError, UnicodeEncodeError, RecursionError) as error:
        raise InvalidInput("options", f"cannot be sent to the scheduler: {error}") from error


class Hello(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """The first frame that a client sends. Its layout must never change, so that any two versions can compare.

    Attributes:
        ledger: the identity of the ledger file.
        session: identifies the client across reconnects.
    """

    protocol: int
    version: str
    ledger: str
    session: Annotated[str, msgspec.Meta(min_length=1, max_length=200)]


class Welcome(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """The server's reply to a `Hello` that it accepts."""

    protocol: int
    version: str


class WelcomeWithProblem(Welcome, frozen=True, array_like=True, tag=6):
    """A `Welcome` that says why the scheduler cannot write to the ledger. Each of the two decodes as the other."""

    problem: str = ""


class Refused(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """The server's reply to a `Hello` that it rejects. The server then closes the connection."""

    fault: EncodedError


class RequestFrame(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """A request, with an `id` that no other open request on this connection has."""

    id: int
    ask: AnyRequest


class Drop(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Tells the server that the client no longer waits for the answer to a request."""

    id: int


class Done(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """The answer to a request that succeeded."""

    id: int
    value: msgspec.Raw


class Failed(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """The error of a request that failed."""

    id: int
    fault: EncodedError


class Closing(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """The server's notice that it is closing the connection, with the reason."""

    reason: str


FromClient = RequestFrame | Drop
FromLeader = Done | Failed | Closing


def answer_type(request: type[Request[Any]]) -> Any:
    """Return the type of the answer to a request class."""
    (base,) = (base for base in getattr(request, "__orig_bases__", ()) if get_args(base))
    return get_args(base)[0]


@cache
def answer_decoder(request: type[Request[Any]]) -> msgspec.msgpack.Decoder[Any]:
    """Return the decoder for the answers to a request class."""
    return msgspec.msgpack.Decoder(answer_type(request))
