"""Make external strings fit for storing and for messages."""

from collections.abc import Iterable
from typing import Final

_ENCODING: Final = "utf-8"
_MAX_LISTED: Final = 20


def storable(text: str) -> str:
    r"""Return the string with lone surrogates, which UTF-8 cannot encode, replaced by escapes such as ``\udce9``."""
    if text.isascii():
        return text
    return text.encode(_ENCODING, "backslashreplace").decode(_ENCODING)


def listed(names: Iterable[str]) -> str:
    """Return the names quoted and comma-separated. A long list is truncated."""
    every = list(names)
    text = ", ".join(map(repr, every[:_MAX_LISTED]))
    more = len(every) - _MAX_LISTED
    return f"{text} and {more} more" if more > 0 else text or "none"


def common_prefix(first: str, second: str) -> str:
    """Return the longest start that two texts share."""
    for index, (one, other) in enumerate(zip(first, second, strict=False)):
        if one != other:
            return first[:index]
    return first[: len(second)]
