"""Select the arguments by which a task can still be found once a `then` stage has replaced its payload."""

from typing import Final

import msgspec

_MAX_VALUE_BYTES: Final = 256
_MAX_TOTAL_BYTES: Final = 1024
_FIELDS: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])


def short_arguments(arguments: bytes) -> bytes:
    """Return a JSON object with the shortest scalar values of these JSON arguments, or ``b""`` if there are none.

    The size is bounded because the result is written with every change of the task's state. Lists and objects are left
    out because a model's parameters may hold credentials.
    """
    try:
        fields = _FIELDS.decode(arguments)
    except ValueError, msgspec.DecodeError, RecursionError:
        return b""
    kept = {}
    total_bytes = 0
    for name, value in sorted(fields.items(), key=lambda field: len(field[1])):
        if len(value) > _MAX_VALUE_BYTES or bytes(value).startswith((b"[", b"{")):
            continue
        total_bytes += len(name.encode()) + len(value)
        if total_bytes > _MAX_TOTAL_BYTES:
            break
        kept[name] = value
    return msgspec.json.encode(kept) if kept else b""
