"""Detect the encoding of a text file, and convert it to UTF-8."""

import codecs
import re
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final

from wsaios.kernel.errors import InputError
from wsaios.kernel.message import ANY_VALUE, option
from wsaios.tables.formats.rows import Findings

_SAMPLE_BYTES: Final = 1 << 16
_MARKS: Final = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
# Without a byte order mark, the positions of NUL in the first ASCII characters tell.
_WIDE_STARTS: Final = (
    (re.compile(rb"[^\0]\0\0\0"), "utf-32-le"),
    (re.compile(rb"\0\0\0[^\0]"), "utf-32-be"),
    (re.compile(rb"[^\0]\0"), "utf-16-le"),
    (re.compile(rb"\0[^\0]"), "utf-16-be"),
)
_NON_ASCII: Final = re.compile(r"[^\0-\x7f]")
# The punctuation and the 3,755 most common characters of GB 2312, or a four-byte character such as an emoji.
_COMMON_CHINESE: Final = re.compile(rb"[\xa1-\xa3\xb0-\xd7][\xa1-\xfe]|.{4}", re.DOTALL)
_PAIR_IN_WORD: Final = re.compile(rb"(?<=[A-Z])[\xc0-\xd6][\xc0-\xdd](?=[A-Z])")
_KOREAN: Final = re.compile(r"[가-힣]{10}|[가-힣]{2} [가-힣]")
_WESTERN_CHARACTER: Final = "[À-ÿŒœ‘’“”„–—…€£¥°«»§©®™·•¿¡µ±¼½¾²³ªº´\u00a0]"  # noqa: RUF001 - cp1252's punctuation
# Western text has such characters singly, or a few in a row inside or beside a word.
_WESTERN: Final = re.compile(
    rf"(?<![^\0-\x7f])(?:(?<=[A-Za-z0-9]){_WESTERN_CHARACTER}{{1,3}}|{_WESTERN_CHARACTER}{{1,3}}(?=[A-Za-z0-9])"
    rf"|[«“¿¡]?{_WESTERN_CHARACTER}[»”…]?)(?![^\0-\x7f])"
)
_MIN_SHARE: Final = 0.75


def detect_encoding(chunks: Iterable[bytes], source: str, findings: Findings) -> str:
    """Return the encoding of a file, and note it unless it is UTF-8. Reads on until it has seen enough non-ASCII text.

    Raises:
        InputError: the text is not UTF-8 or UTF-16, and does not look like GB18030 or cp1252.
    """
    rest = iter(chunks)
    head = next(rest, b"")
    if marked := _marked(head):
        if marked != "utf-8":
            findings.add("encoding", f"the encoding is {marked.upper()}")
        return marked
    lines = _non_ascii_lines(chain((head,), rest))
    invalid = [line for line in lines if not _is_utf8(line)]
    # Other encodings are rarely valid UTF-8, so this is UTF-8 with a damaged line, which the reader will name.
    if len(invalid) * 2 <= len(lines):
        return "utf-8"
    if b"\0" in head:
        remedy = "save it as CSV, or name its " + option("format") + " or " + option("encoding")
        raise InputError(source, "", "this is not a text file; " + remedy)
    encoding = likely_encoding(b"\n".join(lines))
    if encoding not in {"gb18030", "cp1252"}:
        guess = f"may be {encoding}; if so, add " if encoding else "is unknown; add "
        remedy = option("encoding", encoding or ANY_VALUE) + ", or save the file as UTF-8"
        raise InputError(source, "", f"the text is not UTF-8, and its encoding {guess}" + remedy)
    text = invalid[0].decode(encoding, "replace")
    start = max(0, next(_NON_ASCII.finditer(text)).start() - 10)
    example = text[start : start + 30]
    findings.guessed_encoding = (encoding, example)
    findings.add(
        "encoding", f"read as {encoding}, as in {example!r}; if that is wrong, add " + option("encoding", ANY_VALUE)
    )
    return encoding


def likely_encoding(data: bytes) -> str | None:
    """Return the likely encoding of text that is not UTF-8, or None if there is none."""
    if marked := _marked(data):
        return marked
    data = b"\n".join(_non_ascii_lines([data]))
    # charset-normalizer needs a few hundred characters, so the two most common cases are recognized directly.
    if _KOREAN.search(korean := data.decode("euc_kr", "replace")) and not re.search("[一-鿿\ufffd]", korean[:-1]):
        return "cp949"
    chinese = _NON_ASCII.findall(data.decode("gb18030", "replace").removesuffix("\ufffd"))
    common = sum(
        bool(_COMMON_CHINESE.fullmatch(character.encode("gb18030"))) for character in chinese if character != "\ufffd"
    )
    # Two accented capitals inside a word, as in DESCRIÇÃO, are also one common Chinese character.
    common -= len(_PAIR_IN_WORD.findall(data))
    if chinese and common >= _MIN_SHARE * len(chinese):
        return "gb18030"
    western = data.decode("cp1252", "replace")
    if sum(map(len, _WESTERN.findall(western))) >= _MIN_SHARE * len(_NON_ASCII.findall(western)):
        return "cp1252"
    from charset_normalizer import from_bytes  # noqa: PLC0415 - slow to import, and rarely needed

    best = from_bytes(data, cp_isolation=["gb18030", "big5", "cp932", "euc_jp", "cp949", "cp1251", "cp1250"]).best()
    return None if best is None else best.encoding


def as_utf8(chunks: Iterable[bytes], encoding: str, source: str) -> Iterator[bytes]:
    """Yield the chunks in UTF-8. Those that already are stay unchecked, because the readers check them.

    Raises:
        InputError: the data is not valid in that encoding.
    """
    if encoding in {"utf-8", "utf-8-sig"}:
        yield from chunks
        return
    decoder = codecs.getincrementaldecoder(encoding)()
    line = 1
    for chunk in chain(filter(None, chunks), (b"",)):
        try:
            data = decoder.decode(chunk, final=not chunk).encode()
        except UnicodeError as error:
            if isinstance(error, UnicodeDecodeError):
                line += error.object.count(b"\n", 0, error.start)
            reason = f"the text is not valid {encoding}; name the encoding with " + option("encoding", ANY_VALUE)
            raise InputError(source, f"line {line}", reason) from error
        line += data.count(b"\n")
        yield data


def _marked(head: bytes) -> str | None:
    marked = (encoding for mark, encoding in _MARKS if head.startswith(mark))
    return next(chain(marked, (encoding for start, encoding in _WIDE_STARTS if start.match(head))), None)


def _non_ascii_lines(chunks: Iterable[bytes]) -> list[bytes]:
    """Return the first lines that are not ASCII. A long line is cut, possibly inside a character."""
    lines: list[bytes] = []
    size = 0
    pending = b""
    for chunk in chain(chunks, (b"\n",)):
        data = pending + chunk
        cut = data.rfind(b"\n") + 1
        if not cut and len(data) > _SAMPLE_BYTES:
            cut = len(data)
        data, pending = data[:cut], data[cut:]
        if not data.isascii():
            for line in data.splitlines():
                if not line.isascii():
                    lines.append(line)
                    size += len(line)
                    if size > _SAMPLE_BYTES:
                        return lines
    return lines


def _is_utf8(line: bytes) -> bool:
    try:
        codecs.utf_8_decode(line, "strict", len(line) <= _SAMPLE_BYTES)
    except UnicodeDecodeError:
        return False
    return True
