"""Read JSON Lines: one object per line."""

from collections.abc import Iterable, Iterator

from wsaios.kernel.codec.json_errors import DECODE_ERRORS, fault_of, json_type_name
from wsaios.kernel.errors import InputError
from wsaios.tables.formats.chunks import as_text, line_blocks
from wsaios.tables.formats.json_values import decode_row, without_nan
from wsaios.tables.formats.repeated_keys import KEY_ENDS, repeated_key
from wsaios.tables.formats.rows import Row


def jsonl_rows(chunks: Iterable[bytes], source: str) -> Iterator[Row]:
    """Yield one row per non-blank line.

    Raises:
        InputError: a line is not a valid JSON object in UTF-8, or has a duplicate key.
    """
    number = 0
    for block in line_blocks(chunks, source):
        for line, data in enumerate(block.lines, block.line):
            try:
                values = decode_row(data)
            except DECODE_ERRORS as decode_error:
                if not data.strip():
                    continue
                offset = block.offset_of(line - block.line)
                raise _broken(as_text(data, source, offset, line), source, line, decode_error) from decode_error
            if type(values) is not dict:
                reason = f'this is {json_type_name(values)}; each line must be an object such as {{"text": "…"}}'
                raise InputError(source, f"line {line}", reason)
            if data.count(KEY_ENDS) != len(values) and (key := repeated_key(data, values)) is not None:
                raise InputError(source, f"line {line}", f"duplicate key {key!r:.80} in one object")
            number += 1
            yield Row(number, line, values)


def _broken(text: str, source: str, line: int, decode_error: Exception) -> InputError:
    fault = fault_of(without_nan(text.rstrip("\r\n")), decode_error)
    if fault is None or fault.position is None:
        return InputError(source, f"line {line}", f"invalid JSON: {fault.reason if fault else decode_error}")
    return InputError(source, f"line {line}, column {fault.position + 1}", f"invalid JSON: {fault.reason}")
