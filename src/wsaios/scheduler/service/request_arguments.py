"""Decode the arguments that a request carries as JSON."""

from typing import Any, Final

import msgspec

from wsaios.kernel.errors import InvalidInput

_OBJECT: Final = msgspec.json.Decoder(dict[str, Any])


def arguments_of(data: bytes, *, raw_values: bool = False) -> dict[str, Any]:
    """Decode a JSON object of arguments.

    With `raw_values`, each value is returned as compact JSON, so that `JsonWriter` does not search it for NaN or for
    keys that are not strings. Decoded JSON has neither.

    Raises:
        InvalidInput: the data is not a JSON object.
    """
    try:
        arguments = _OBJECT.decode(data)
        if raw_values:
            arguments = {name: msgspec.Raw(msgspec.json.encode(value)) for name, value in arguments.items()}
    except (msgspec.DecodeError, RecursionError) as error:
        raise InvalidInput("arguments", f"must be a JSON object: {error}") from error
    return arguments
