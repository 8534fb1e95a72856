"""Spell the options that the library's messages name as the fields of a request."""

from typing import Final

from wsaios.kernel.message import Option

_FIELDS: Final = {"mapping": "map"}


def field_spelling(named: Option) -> str:
    """Return an option as a field of a JSON body or a form, with its value."""
    name, value, key = named
    field = _FIELDS.get(name, name)
    if value is None:
        return field
    if name == "params":
        return f'{field}={{"{key}": {value}}}'
    text = str(value).lower() if isinstance(value, bool) else value
    return f"{field}={text}" if key is None else f"{field}={key}={text}"
