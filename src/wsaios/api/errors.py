"""Encoding of errors between processes: sent by class name with their data, and raised again as the same class."""

from typing import Any, Final

import msgspec

from wsaios.kernel import errors
from wsaios.kernel.errors import WsaiosError

_LONGEST: Final = 10_000


class EncodedError(msgspec.Struct, frozen=True, array_like=True):
    """A serialized error: its class name, arguments and attributes."""

    kind: str
    args: list[Any]
    attributes: dict[str, Any]


def fault_of(error: BaseException) -> EncodedError:
    """Serialize an error. For anything but a `WsaiosError`, keep only a message with its type and text."""
    if not isinstance(error, WsaiosError):
        return EncodedError("", [f"the scheduler failed: {type(error).__name__}: {str(error)[:_LONGEST]}"], {})
    attributes = {name: _plain(value) for name, value in vars(error).items()}
    return EncodedError(type(error).__name__, [_plain(value) for value in error.args], attributes)


def error_of(fault: EncodedError) -> WsaiosError:
    """Rebuild an error. An unknown class becomes a `WsaiosError` with the same message and attributes."""
    kind = _known().get(fault.kind, WsaiosError)
    error = kind.__new__(kind)
    error.args = tuple(fault.args)
    error.__dict__.update(fault.attributes)
    return error


def _known() -> dict[str, type[WsaiosError]]:
    return {
        name: kind for name, kind in vars(errors).items() if isinstance(kind, type) and issubclass(kind, WsaiosError)
    }


def _plain(value: object) -> object:
    """Return the value if msgpack can encode it, otherwise its string form."""
    try:
        msgspec.msgpack.encode(value)
    except Exception:  # noqa: BLE001  # the error must be delivered whatever data it carries
        return str(value)
    return value
