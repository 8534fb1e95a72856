"""Formatting for standard output: JSON, lines and tables."""

import json
import os
import re
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from typing import Any, Final

import msgspec

from wsaios.cli.flags import flag_spelling
from wsaios.cli.terminal.streams import write
from wsaios.kernel.message import Message, spell

_CONTROLS: Final = {number: f"\\x{number:02x}" for number in (*range(32), *range(127, 160))}


def print_json(value: object) -> None:
    """Print a value as one line of JSON, with times in RFC 3339 format. It is ASCII unless the output is UTF-8."""
    text = msgspec.json.encode(value, enc_hook=spelled).decode()
    if (sys.stdout.encoding or "utf-8").lower() not in {"utf-8", "utf8"}:
        text = re.sub(r"[^\x00-\x7f]+", lambda match: json.dumps(match[0])[1:-1], text)
    write((text, "\n"))


def spelled(value: object) -> str:
    """Return a `Message`, which msgspec cannot encode, as a plain string that names flags."""
    if isinstance(value, Message):
        return spell(value, flag_spelling)
    raise TypeError(f"an object of type {type(value).__name__} cannot be printed as JSON")


def print_lines(lines: Iterable[str]) -> None:
    """Print lines to standard output."""
    write(f"{line}\n" for line in lines)


def print_result(value: object, lines: Iterable[str], *, as_json: bool) -> None:
    """Print a command's result: `value` with ``--json``, and otherwise `lines`."""
    if as_json:
        print_json(value)
    else:
        print_lines(lines)


def print_state(work_id: str, state: str | int, *, as_json: bool) -> None:
    """Print the new state of a task, batch or run."""
    print_result({"id": work_id, "state": state}, [f"{work_id} is {state}"], as_json=as_json)


def table(header: Sequence[str], rows: Iterable[Sequence[object]]) -> Iterator[str]:
    """Yield the lines of a table. Each column is as wide as its widest cell; numeric columns are right-aligned."""
    cells = [[_first_line(_cell(value)) for value in row] for row in rows]
    numeric = [bool(cells) and all(_number(row[column]) for row in cells) for column in range(len(header))]
    widths = [max(len(row[column]) for row in [list(header), *cells]) for column in range(len(header))]
    for row in [list(header), *cells]:
        parts = [
            text.rjust(width) if right else text.ljust(width)
            for text, width, right in zip(row, widths, numeric, strict=True)
        ]
        yield "  ".join(parts).rstrip()


def fields(pairs: Iterable[tuple[str, object]]) -> Iterator[str]:
    """Yield one aligned line per (name, value) pair, skipping None and empty values."""
    shown = [(name, _first_line(_cell(value))) for name, value in pairs if value is not None and value != ""]
    width = max((len(name) for name, _ in shown), default=0)
    for name, text in shown:
        yield f"{name.ljust(width)}  {text}"


def utc(at: datetime | None) -> str | None:
    """Format a time for `fields`, which skips None."""
    return None if at is None else f"{at:%Y-%m-%d %H:%M:%S} UTC"


def plain(value: object) -> Any:
    """Convert a Struct or NamedTuple to a dict, so that `print_json` prints its field names."""
    if isinstance(value, msgspec.Struct):
        return {name: plain(field) for name, field in msgspec.structs.asdict(value).items()}
    if isinstance(value, tuple) and hasattr(value, "_asdict"):
        return value._asdict()
    return value


@contextmanager
def only_json() -> Iterator[None]:
    """Redirect standard output, including that of user code and child processes, to standard error in the block."""
    sys.stdout.flush()
    output = os.dup(sys.stdout.fileno())
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
    try:
        yield
    finally:
        sys.stdout.flush()
        os.dup2(output, sys.stdout.fileno())
        os.close(output)


def printable(text: str) -> str:
    """Escape control characters, so that text from a handler cannot control the terminal."""
    return text.translate(_CONTROLS)


def _first_line(text: str) -> str:
    line, end, _ = text.partition("\n")
    return printable(f"{line.rstrip()} …" if end else line)


def _number(text: str) -> bool:
    return text == "-" or text.replace(",", "").replace(".", "", 1).removesuffix("%").isdecimal()


def _cell(value: object) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, int):
        return f"{value:,}"
    if isinstance(value, datetime):
        return f"{value:%Y-%m-%d %H:%M:%S}"
    return "" if value is None else str(value)
