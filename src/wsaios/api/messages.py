"""The frames that carry requests and answers between processes."""

import re
from typing import (
    Annotated,
    Any,
    Final,
    get_args,
)

import msgspec

from wsaios.api.errors import EncodedError
from wsaios.api.requests import (
    AnyRequest,
    Request,
)
from wsaios.kernel.errors import InvalidInput

PROTOCOL: Final = 3
_encode: Final = msgspec.msgpack.Encoder().encode


def written(message: msgspec.Struct) -> bytes:
    """A question, or what carries it, as it is sent.

    Raises:
        InvalidInput: something in it cannot be, or is not what belongs there.
    """
    try:
        ask = message.ask if isinstance(message, RequestFrame) else message
        if not getattr(ask, "prechecked", False):
            _CHECK.decode(_encode(ask))
        return _encode(message)
    except msgspec.ValidationError as error:
        # Its fields stand behind its tag.
        place = _PLACE.search(str(error))
        field = ask.__struct_fields__[int(place[1]) - 1] if place else "options"
        raise InvalidInput(field, str(error).partition(" - at ")[0]) from error
    except (TypeError, OverflowError, UnicodeEncodeError, RecursionError) as error:
        raise InvalidInput("options", f"cannot be sent to the scheduler: {error}") from error


class Hello(msgspec.Struct, frozen=True, array_like=True, tag=0):
    """The first frame of a client; this form never changes. `ledger` is the file's identity."""

    protocol: int
    version: str
    ledger: str
    session: Annotated[str, msgspec.Meta(min_length=1, max_length=200)]


class Welcome(msgspec.Struct, frozen=True, array_like=True, tag=6):
    """The answer to it."""

    protocol: int
    version: str


class Refused(msgspec.Struct, frozen=True, array_like=True, tag=7):
    """The other answer to it; then the connection ends."""

    fault: EncodedError


class RequestFrame(msgspec.Struct, frozen=True, array_like=True, tag=1):
    """A question; `id` is not in use on this connection."""

    id: int
    ask: AnyRequest


class Drop(msgspec.Struct, frozen=True, array_like=True, tag=2):
    """Nobody waits for this answer any more."""

    id: int


class Done(msgspec.Struct, frozen=True, array_like=True, tag=3):
    """An answer."""

    id: int
    value: msgspec.Raw


class Failed(msgspec.Struct, frozen=True, array_like=True, tag=4):
    """An error instead of an answer."""

    id: int
    fault: EncodedError


class Closing(msgspec.Struct, frozen=True, array_like=True, tag=5):
    """The connection ends, and why."""

    reason: str


FromClient = RequestFrame | Drop
FromOwner = Done | Failed | Closing


def answer_type(ask: type[Request[Any]]) -> Any:
    """The type that answers a question of this class."""
    (base,) = (base for base in getattr(ask, "__orig_bases__", ()) if get_args(base))
    return get_args(base)[0]


_CHECK: Final = msgspec.msgpack.Decoder(AnyRequest)
_PLACE: Final = re.compile(r"\$\[(\d+)\]")
