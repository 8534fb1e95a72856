"""Decode JSON that arrives over the network inside another format, for the check against a handler's schema."""

from typing import Any, cast

import msgspec

from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.errors import InvalidInput

_OBJECT = msgspec.json.Decoder(dict[str, Any])


def json_object(data: bytes, field: str) -> dict[str, Any]:
    """Decode a JSON object. Raise InvalidInput, naming `field`, if it is none or is nested too deeply."""
    try:
        return cast(dict[str, Any], checked(_OBJECT.decode(data), field))
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise InvalidInput(field, f"must be a JSON object: {error}") from error
