"""Find the Unicode encoding of a document, or say which other one it seems to have."""

import codecs
from contextlib import suppress


def encoding_of(data: bytes) -> str:
    """Return the Unicode encoding that a byte order mark, or the zero byte of a first ASCII character, shows."""
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        return "utf-32"
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    if len(data) > 1 and data[:2].count(0) == 1:
        return "utf-16-le" if data[0] else "utf-16-be"
    return "utf-8-sig"


def encoding_fault(data: bytes, error: UnicodeDecodeError) -> str:
    """Say which byte could not be decoded, and which encoding the file probably has."""
    if error.encoding != "utf-8":
        return f"byte {error.start} is not valid {error.encoding.upper()}; save the file as UTF-8"
    likely = ""
    with suppress(UnicodeDecodeError):
        data.decode("cp1252")
        likely = "the file looks like Windows-1252 (cp1252); "
    with suppress(UnicodeDecodeError):
        other = [
            character for character in data[: error.start + 4096].decode("gb18030", "ignore") if not character.isascii()
        ]
        data.decode("gb18030")
        # An accented letter and the letter after it also decode, but to a character outside the common GB2312 set.
        if len("".join(other).encode("gb2312", "ignore")) > len(other):
            likely = "the file looks like GB18030 (GBK); "
    return f"byte {error.start} is not valid UTF-8; {likely}save it as UTF-8"
