"""Escaping of external strings so that they can always be stored."""

from typing import Final

_ENCODING: Final = "utf-8"


def storable(text: str) -> str:
    r"""Return the string with lone surrogates, which UTF-8 cannot encode, replaced by escapes such as ``\udce9``."""
    if text.isascii():
        return text
    return text.encode(_ENCODING, "backslashreplace").decode(_ENCODING)
