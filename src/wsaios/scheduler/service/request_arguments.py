"""Decode the arguments that a request carries as JSON."""

from typing import Any, Final

import msgspec

from wsaios.kernel.errors import InvalidInput

_OBJECT: Final = msgspec.json.Decoder(dict[str, Any])
_RAW_VALUES: Final = msgspec.json.Decoder(dict[str, msgspec.Raw])


def arguments_of(data: bytes, *, raw_values: bool = False) -> dict[str, Any]:
    """Decode a JSON object of arguments. With `raw_values`, the values stay JSON, and only their syntax is checked.

    Raises:
        InvalidInput: the data is not a JSON object.
    """
    try:
        return (_RAW_VALUES if raw_values else _OBJECT).decode(data)
    except (msgspec.DecodeError, RecursionError) as error:
        raise InvalidInput("arguments", f"must be a JSON object: {error}") from error
