"""Read a JSON array of objects, one object at a time."""

import re
from collections.abc import Iterable, Iterator
from typing import Any, Final, NoReturn

from wsaios.kernel.codec.json_errors import DECODE_ERRORS, fault_of
from wsaios.kernel.errors import InputError
from wsaios.tables.formats.chunks import as_text, skip_bom
from wsaios.tables.formats.json_values import decode_row, without_nan
from wsaios.tables.formats.repeated_keys import KEY_ENDS, repeated_key
from wsaios.tables.formats.rows import MAX_ROW_BYTES, ROW_TOO_LONG, Row

_NON_SPACE: Final = re.compile(rb"[^ \t\r\n]")
_BETWEEN: Final = re.compile(rb"[ \t\r\n]*+,[ \t\r\n]*+(?=\{)")
# Skips complete strings and other non-bracket bytes, then matches one bracket. The quantifiers are possessive so that a
# truncated string fails without backtracking.
_TO_BRACKET: Final = re.compile(rb'(?s:[^"{}\[\]]++|"(?:[^"\\]++|\\.)*+")*+[{}\[\]]')
_OPENING: Final = b"{["
_LONGEST_TOKEN: Final = 32
_NAMES: Final = {b"[": "an array", b'"': "a string", b"t": "true", b"f": "false", b"n": "null"} | {
    b"%c" % digit: "a number" for digit in b"-0123456789"
}


def json_rows(chunks: Iterable[bytes], source: str) -> Iterator[Row]:
    """Yield one row per array element.

    Raises:
        InputError: the input is not a single complete array of objects in UTF-8, or an object has a duplicate key.
    """
    array = _Array(chunks, source)
    number = 0
    more = array.to_first()
    while more:
        number += 1
        line = array.line
        yield Row(number, line, array.take_object(number))
        more = array.to_next(number)
    array.to_end()


class _Array:
    """A cursor over the JSON array.

    `_data` is the buffered part of the file, `_at` is the read position in it, and `line` is the line number there.
    """

    def __init__(self, chunks: Iterable[bytes], source: str) -> None:
        self.line = 1
        self._source = source
        self._offset, self._chunks = skip_bom(chunks, source)
        self._data = b""
        self._at = 0

    def to_first(self) -> bool:
        """Move to the first object. Return False if the array is empty."""
        next_byte = self._peek()
        if next_byte != b"[":
            self._refuse_start(next_byte)
        self._at += 1
        next_byte = self._peek()
        if next_byte not in {b"{", b"]"}:
            self._refuse_element(next_byte, 1)
        return next_byte == b"{"

    def to_next(self, number: int) -> bool:
        """Move from the end of object `number` to the next object. Return False if there is none."""
        between = _BETWEEN.match(self._data, self._at)
        if between:
            self._advance(between.end())
            return True
        next_byte = self._peek()
        if next_byte == b"]":
            return False
        if next_byte != b",":
            self._refuse(next_byte, f"after row {number}", "expected a comma or ]")
        self._at += 1
        next_byte = self._peek()
        if next_byte != b"{":
            self._refuse_element(next_byte, number + 1)
        return True

    def to_end(self) -> None:
        """Move from the closing bracket to the end of the file."""
        self._at += 1
        next_byte = self._peek()
        if next_byte:
            self._refuse(next_byte, "after the array", "nothing may follow the closing ]")

    def take_object(self, number: int) -> dict[str, Any]:
        """Decode the object at the cursor and move past it."""
        data = self._data
        start = self._at
        # Fast path: no JSON object is a prefix of another, so if the bytes up to the first } decode, they are the
        # entire object.
        end = data.find(b"}", start) + 1
        if end and data.find(b"{", start + 1, end) < 0:
            try:
                values: dict[str, Any] = decode_row(data[start:end])
            except DECODE_ERRORS:
                pass
            else:
                self._refuse_repeated(data[start:end], values, number)
                self._advance(end)
                return values
        return self._take_scanned(number)

    def _take_scanned(self, number: int) -> dict[str, Any]:
        end = self._object_end(number)
        data = self._data[self._at : end]
        if len(data) > MAX_ROW_BYTES:
            raise InputError(self._source, f"row {number}, line {self.line}", ROW_TOO_LONG)
        try:
            values: dict[str, Any] = decode_row(data)
        except DECODE_ERRORS as decode_error:
            text = as_text(data, self._source, self._offset + self._at, self.line)
            raise self._broken(text, number, decode_error) from decode_error
        self._refuse_repeated(data, values, number)
        self._advance(end)
        return values

    def _refuse_repeated(self, data: bytes, values: dict[str, Any], number: int) -> None:
        if data.count(KEY_ENDS) != len(values) and (key := repeated_key(data, values)) is not None:
            reason = f"duplicate key {key!r:.80} in one object"
            raise InputError(self._source, f"row {number}, line {self.line}", reason)

    def _object_end(self, number: int) -> int:
        depth = 0
        end = self._at
        while True:
            match = _TO_BRACKET.match(self._data, end)
            if match is None:
                end -= self._at
                if len(self._data) - self._at > MAX_ROW_BYTES or not self._extend():
                    self._refuse_unclosed(number)
                continue
            end = match.end()
            if self._data[end - 1] in _OPENING:
                depth += 1
            elif depth == 1:
                return end
            else:
                depth -= 1

    def _peek(self) -> bytes:
        # Skip whitespace and return the next byte, or b"" at the end of the file.
        while True:
            match = _NON_SPACE.search(self._data, self._at)
            self._advance(match.start() if match else len(self._data))
            if match:
                return match[0]
            if not self._extend():
                return b""

    def _advance(self, end: int) -> None:
        self.line += self._data.count(b"\n", self._at, end)
        self._at = end

    def _extend(self) -> bool:
        # At least double the unread data, so that rescanning it after each extension takes linear time overall.
        pieces = [self._data[self._at :]]
        wanted = max(len(pieces[0]), 1)
        self._offset += self._at
        self._at = 0
        added = 0
        for chunk in self._chunks:
            pieces.append(chunk)
            added += len(chunk)
            if added >= wanted:
                break
        self._data = b"".join(pieces)
        return added > 0

    def _refuse(self, next_byte: bytes, where: str, rule: str) -> NoReturn:
        if not next_byte:
            raise InputError(self._source, f"line {self.line}", f"the file ends {where}, before a ] closes the array")
        while len(self._data) - self._at < 4 and self._extend():  # noqa: PLR2004 - longest in UTF-8
            pass
        offset = self._offset + self._at
        data = self._data[self._at : self._at + 4]
        text = as_text(data, self._source, offset, self.line, complete=len(data) < 4)  # noqa: PLR2004 - as above
        reason = f"invalid JSON at byte {offset}: {text[:1]!r} {where}; {rule}"
        raise InputError(self._source, f"line {self.line}", reason)

    def _refuse_start(self, next_byte: bytes) -> NoReturn:
        if not next_byte:
            raise InputError(self._source, "", "the file is empty")
        if next_byte == b"{":
            reason = "expected an array, not an object; put [ ] around the rows, or use .jsonl for one object per line"
        elif next_byte in _NAMES:
            reason = f"expected an array of objects, not {_NAMES[next_byte]}"
        else:
            self._refuse(next_byte, "at the start", "expected an array of objects: [{…}, {…}]")
        raise InputError(self._source, f"line {self.line}", reason)

    def _refuse_element(self, next_byte: bytes, number: int) -> NoReturn:
        if next_byte in _NAMES:
            reason = f"this is {_NAMES[next_byte]}; each element of the array must be an object"
            raise InputError(self._source, f"row {number}, line {self.line}", reason)
        rule = "remove the comma before it" if next_byte == b"]" else "each element of the array must be an object"
        self._refuse(next_byte, f"where row {number} should begin", rule)

    def _refuse_unclosed(self, number: int) -> NoReturn:
        data = self._data[self._at :]
        offset = self._offset + self._at
        at_end = len(data) <= MAX_ROW_BYTES
        text = as_text(data, self._source, offset, self.line, complete=at_end).rstrip()
        fault = fault_of(without_nan(text))
        # The buffer of an oversized row ends anywhere, so a string or token that it cuts off is no fault of the file.
        is_cut = not at_end and fault is not None and fault.reason.startswith("unterminated")
        if fault and not is_cut and (fault.position or 0) < len(text) - (0 if at_end else _LONGEST_TOKEN):
            raise self._broken(text, number, None)
        reason = "the file ends inside this row" if at_end else ROW_TOO_LONG
        raise InputError(self._source, f"row {number}, line {self.line}", f"{reason}; is a }} or a quote missing?")

    def _broken(self, text: str, number: int, decode_error: Exception | None) -> InputError:
        fault = fault_of(without_nan(text), decode_error)
        line = self.line
        if fault is None or fault.position is None:
            reason = f"invalid JSON: {fault.reason if fault else decode_error}"
        else:
            before = text[: fault.position]
            line += before.count("\n")
            reason = f"invalid JSON at byte {self._offset + self._at + len(before.encode())}: {fault.reason}"
        return InputError(self._source, f"row {number}, line {line}", reason)
