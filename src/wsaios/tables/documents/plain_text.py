"""Decode the bytes of a text file, a web page or an e-mail's body."""

import codecs
from contextlib import suppress
from typing import Final

from wsaios.kernel.errors import InputError
from wsaios.tables.encoding import as_utf8, detect_encoding
from wsaios.tables.formats.chunks import as_text
from wsaios.tables.formats.rows import Findings

# Browsers and e-mail programs read the first as the second, and authors rely on that.
_SUPERSETS: Final = {
    "ascii": "cp1252",
    "iso8859-1": "cp1252",
    "iso8859-9": "cp1254",
    "gb2312": "gb18030",
    "gbk": "gb18030",
    "shift_jis": "cp932",
    "euc_kr": "cp949",
}


def codec_of(charset: str) -> str:
    """Return the codec in which a browser reads this charset. Raises `LookupError` or `ValueError` if there is none."""
    name = codecs.lookup(charset.lower().replace("windows-", "cp").replace("8859-8-i", "8859-8")).name
    return _SUPERSETS.get(name, name)


def declared_encoding(data: bytes, charset: str | None) -> str | None:
    """Return the encoding that `charset` names, unless the data is invalid in it or was since saved as Unicode."""
    with suppress(UnicodeError):
        data.decode()
        if b"\x1b" not in data:  # ISO-2022-JP is ASCII with escapes
            return None
    if charset:
        with suppress(LookupError, ValueError):
            name = codec_of(charset)
            data.decode(name)
            return None if name.startswith("utf") else name
    return None


def decoded(data: bytes, name: str, encoding: str | None, findings: Findings) -> str:
    """Return the text in this encoding, or in the detected one if it is None.

    Raises:
        InputError: the data is no text, or its encoding is unknown.
    """
    encoding = encoding or detect_encoding([data], name, findings)
    text = as_text(b"".join(as_utf8([data], encoding, name)), name, 0, 1)
    if "\0" in text:
        raise InputError(name, "", "this is not a text file")
    # A checkout on Windows has other line endings, and must not be paid for again.
    return text.removeprefix("\ufeff").replace("\r\n", "\n")
