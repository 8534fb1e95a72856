"""Encoding of errors between processes: sent by class name with their data, and raised again as the same class."""

from typing import Any, Final

import msgspec

from wsaios.kernel import errors
from wsaios.kernel.errors import WsaiosError

_MAX_MESSAGE_CHARS: Final = 10_000


class EncodedError(msgspec.Struct, frozen=True, array_like=True):
    """A serialized error: its class name, arguments and attributes."""

    kind: str
    args: list[Any]
    attributes: dict[str, Any]


def encode_error(error: BaseException) -> EncodedError:
    """Serialize an error. For anything but a `WsaiosError`, keep only a message with its type and text."""
    if not isinstance(error, WsaiosError):
        return EncodedError(
            "", [f"the scheduler failed: {type(error).__name__}: {str(error)[:_MAX_MESSAGE_CHARS]}"], {}
        )
    attributes = {name: _encodable(value) for name, value in vars(error).items()}
    return EncodedError(type(error).__name__, [_encodable(value) for value in error.args], attributes)


def decode_error(encoded: EncodedError) -> WsaiosError:
    """Rebuild an error. An unknown class becomes a `WsaiosError` with the same message and attributes."""
    error_class = _error_classes().get(encoded.kind, WsaiosError)
    error = error_class.__new__(error_class)
    error.args = tuple(encoded.args)
    error.__dict__.update(encoded.attributes)
    return error


def _error_classes() -> dict[str, type[WsaiosError]]:
    return {
        name: member
        for name, member in vars(errors).items()
        if isinstance(member, type) and issubclass(member, WsaiosError)
    }


def _encodable(value: object) -> object:
    """Return the value if msgpack can encode it, otherwise its string form."""
    try:
        msgspec.msgpack.encode(value)
    except Exception:  # noqa: BLE001  # the error must be delivered whatever data it carries
        return str(value)
    return value
