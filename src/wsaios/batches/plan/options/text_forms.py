"""The text forms of a batch's parameters and prices, as the command line has them. `map` accepts them too."""

import json
import re
from collections.abc import Iterable, Sequence
from typing import Any, Final

import msgspec

from wsaios.config.sections.prices import Price
from wsaios.definitions.batch_options import text
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option

_KINDS: Final = ("input", "output", "cached_input", "cache_write")
_CURRENCY: Final = re.compile(r"(?!nan|inf)[a-z]{3}", re.IGNORECASE)


def parse_params(items: Iterable[str]) -> dict[str, Any]:
    """Parse ``NAME=VALUE`` strings. A value is read as JSON if possible, and otherwise as a string.

    Raises:
        InvalidInput: an item has another form or repeats a name.
    """
    field = option("params")
    params: dict[str, Any] = {}
    for item in items:
        name, equals, value = text(field, item).partition("=")
        name = name.strip()
        if not (name and equals):
            raise InvalidInput(field, f"{item!r:.80} is not of the form NAME=VALUE, such as temperature=0")
        if name in params:
            raise InvalidInput(field, f"{name!r} is given twice")
        try:
            params[name] = msgspec.json.decode(value)
        except msgspec.MsgspecError as error:
            if value.lstrip().startswith(("{", "[")):
                hint = f"put it in single quotes for the shell; for a string, write {name}='{json.dumps(value)}'"
                raise InvalidInput(field, f"the value of {name!r} is not valid JSON; {hint}") from error
            params[name] = value
    return params


def parse_price(field: str, given: str | Sequence[Any]) -> Price:
    """Return the price in a text such as ``0.15,0.60,USD``, or in a sequence of its parts. Raises `InvalidInput`."""
    parts = [part.strip() for part in given.split(",")] if isinstance(given, str) else list(given)
    has_currency = bool(parts) and isinstance(parts[-1], str) and _CURRENCY.fullmatch(parts[-1])
    values: dict[str, object] = {"currency": parts.pop().upper()} if has_currency else {}
    try:
        kinds = _KINDS[: max(len(parts), 2)]
        return msgspec.convert(values | dict(zip(kinds, map(float, parts), strict=True)), Price)
    except TypeError, ValueError, msgspec.ValidationError:
        form = "INPUT,OUTPUT[,CACHED[,CACHE_WRITE]][,CURRENCY] per million tokens, such as 0.15,0.60,0.075,USD"
        raise InvalidInput(field, f"must be {form}, not {given!r:.80}") from None
