"""Byte-level input handling: byte order mark, lines and decoding. Chunks may be split at any byte."""

import codecs
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final, NamedTuple

from wsaios.kernel.errors import InputError
from wsaios.kernel.message import ANY_VALUE, option
from wsaios.tables.formats.rows import MAX_ROW_BYTES

WIDE_BOMS: Final = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE, codecs.BOM_UTF32_BE)


class LineBlock(NamedTuple):
    """A sequence of complete lines.

    Attributes:
        offset: the byte offset of the first line in the file.
        line: the number of the first line.
        data: the lines joined together.
        lines: the individual lines, with their line endings.
    """

    offset: int
    line: int
    data: bytes
    lines: list[bytes]

    def offset_of(self, index: int) -> int:
        """Return the byte offset in the file of `lines[index]`."""
        return self.offset + sum(map(len, self.lines[:index]))


def skip_bom(chunks: Iterable[bytes], source: str) -> tuple[int, Iterator[bytes]]:
    """Return the length of the UTF-8 byte order mark (0 or 3) and the chunks that follow it.

    Raises:
        InputError: the input is UTF-16 or UTF-32.
    """
    rest = iter(chunks)
    head = b""
    while len(head) < len(codecs.BOM_UTF8):
        chunk = next(rest, None)
        if chunk is None:
            break
        head += chunk
    # Without a byte order mark, ASCII text in UTF-16 or UTF-32 has a NUL in its first two bytes.
    if head.startswith(WIDE_BOMS) or (len(head) > 1 and b"\0" in head[:2]):
        raise InputError(source, "byte 0", "this is UTF-16 or UTF-32; save the file as UTF-8")
    skipped = len(codecs.BOM_UTF8) if head.startswith(codecs.BOM_UTF8) else 0
    return skipped, chain((head[skipped:],), rest)


def line_blocks(chunks: Iterable[bytes], source: str) -> Iterator[LineBlock]:
    r"""Yield the input in blocks of complete lines. Each line keeps its ending: ``\n``, ``\r\n`` or ``\r``.

    Raises:
        InputError: a line is longer than `MAX_ROW_BYTES`.
    """
    offset, rest = skip_bom(chunks, source)
    line = 1
    pending: list[bytes] = []
    pending_bytes = 0
    for chunk in rest:
        # A \r at the very end may be the first half of \r\n.
        cut = max(chunk.rfind(b"\n"), chunk.rfind(b"\r", 0, -1)) + 1
        if cut:
            data = b"".join((*pending, chunk[:cut]))
            lines = data.splitlines(keepends=True)
            yield LineBlock(offset, line, data, lines)
            offset += len(data)
            line += len(lines)
            pending = []
            pending_bytes = 0
        pending.append(chunk[cut:])
        pending_bytes += len(chunk) - cut
        if pending_bytes > MAX_ROW_BYTES:
            raise InputError(source, f"line {line}", f"the line is longer than {MAX_ROW_BYTES >> 20} MiB")
    data = b"".join(pending)
    yield LineBlock(offset, line, data, data.splitlines(keepends=True))


def as_text(data: bytes, source: str, offset: int, line: int, *, complete: bool = True) -> str:
    """Decode `data`, which starts at byte `offset` on line `line`, as UTF-8.

    If `complete` is false, a truncated character at the end is dropped.

    Raises:
        InputError: the data is not valid UTF-8. The error gives the zero-based offset of the first invalid byte.
    """
    try:
        return codecs.utf_8_decode(data, "strict", complete)[0]
    except UnicodeDecodeError as error:
        line += data.count(b"\n", 0, error.start)
        reason = f"0x{data[error.start]:02x} is not valid UTF-8 ({error.reason})"
        reason += "; name the encoding with " + option("encoding", ANY_VALUE)
        raise InputError(source, f"byte {offset + error.start}, line {line}", reason) from error
