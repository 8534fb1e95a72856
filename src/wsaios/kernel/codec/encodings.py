"""Find the Unicode encoding of a definition or a configuration, which may have no other."""

import codecs


def encoding_of(data: bytes) -> str:
    """Return the Unicode encoding that a byte order mark, or the zero byte of a first ASCII character, shows."""
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        return "utf-32"
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    if len(data) > 1 and data[:2].count(0) == 1:
        return "utf-16-le" if data[0] else "utf-16-be"
    return "utf-8-sig"


def encoding_fault(error: UnicodeDecodeError) -> str:
    """Say which byte could not be decoded."""
    return f"byte {error.start} is not valid {error.encoding.upper()}; save the file as UTF-8"
