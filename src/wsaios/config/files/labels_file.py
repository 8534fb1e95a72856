"""Read labels and their descriptions from a file."""

import csv
import re
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final, NamedTuple

from wsaios.config.files.documents import read_document
from wsaios.config.files.labels_header import codebook_note, doubtful_header_note, has_codebook_header, named_columns
from wsaios.definitions.labels import check_labels, within_size
from wsaios.kernel.errors import InputError, InvalidInput

# A colon needs a space after it, since labels such as ``DESC:manner`` and ``16:9`` have one inside.
_SEPARATOR: Final = re.compile(r"\t|:(?:\s|$)|\uff1a")
_QUOTED: Final = re.compile(r'"((?:[^"]|"")*)"\s*(?:[\t:]\s*(.*))?')
_OTHER_SEPARATORS: Final = re.compile(r"[,;|]|\s[-=\u2013\u2014]\s")


class LabelsFile(NamedTuple):
    """What a file has.

    Attributes:
        labels: The description of each label.
        note: Tells of a header that is skipped, or of a label that may be meant as one.
        with_header: The labels if a codebook's header is one of them, as for releases up to 0.13.0.
    """

    labels: dict[str, str]
    note: str = ""
    with_header: dict[str, str] | None = None


def read_labels_file(name: str, folder: Path) -> LabelsFile:
    """Read the file `name`, relative to `folder`. Each line has a label, and may have a description after it.

    In a .csv file they are two columns. In any other file, a colon or a tab separates them.

    Raises:
        InputError: it cannot be read, or has no valid labels.
    """
    try:
        lines = read_document(folder / name, name).removeprefix("\ufeff").splitlines()
    except OSError as error:
        raise InputError(name, "", f"cannot be read: {error.strerror or error}") from None
    lines = [line.strip() for line in lines if line.strip(" \t,;\xa0") and not line.startswith(("# ", "```"))]
    try:
        within_size(name, (("", None) for _ in lines))
        if name.lower().endswith(".csv"):
            rows = _csv_rows(lines)
            return _labels_in(name, rows, rows)
        cells = [[cell.strip(' "') for cell in line.split("\t")] for line in lines]
        return _labels_in(name, _text_rows(lines), cells)
    except InvalidInput as error:
        raise InputError(name, "", error.reason) from None
    except csv.Error as error:
        raise InputError(name, "", f"this is not valid CSV: {error}") from None


def _labels_in(name: str, rows: list[list[str]], cells: list[list[str]]) -> LabelsFile:
    """Read the `rows`. Their `cells` are not split at colons, since only a table can have a codebook's header."""
    if (header := named_columns(rows)) is not None:
        pairs = [(_cell(row, header.label), _cell(row, header.description)) for row in rows[header.row + 1 :]]
        return LabelsFile(_checked(name, pairs), header.note())
    pairs = [(label, ", ".join(filter(None, rest))) for label, *rest in rows]
    if not has_codebook_header(cells):
        return LabelsFile(_checked(name, pairs), doubtful_header_note(cells))
    with_header = None
    with suppress(InvalidInput):  # then no release has run with them
        with_header = _checked(name, pairs)
    return LabelsFile(_checked(name, pairs[1:]), codebook_note(cells[0]), with_header)


def _checked(name: str, pairs: list[tuple[str, str]]) -> dict[str, str]:
    check_labels(name, [label for label, _ in pairs])  # a dict would hide a label that is given twice
    return check_labels(name, dict(pairs))


def _cell(row: list[str], column: int | None) -> str:
    return row[column] if column is not None and column < len(row) else ""


def _text_rows(lines: list[str]) -> list[list[str]]:
    if lines and (lines[0] in {"[", "{"} or lines[0].startswith(('["', '{"'))):
        raise InvalidInput("", "this looks like JSON; write one label on each line")
    rows = []
    lines_with = cache(lambda separator: sum(separator in line for line in lines))
    for line in lines:
        if quoted := _QUOTED.fullmatch(line):
            label = quoted[1].replace('""', '"')
            description = quoted[2] or ""
        else:
            label, *rest = _SEPARATOR.split(line, 1)
            description = rest[0] if rest else ""
            # A comma or a dash that most lines have may start a description.
            other = None if description else _OTHER_SEPARATORS.search(line)
            if len(lines) == 1 or line.startswith('"') or (other and 2 * lines_with(other[0]) > len(lines)):
                how = "write one label on each line, with a colon before its description"
                raise InvalidInput("", f"{line!r:.80} may be more than a label; {how}, or put the label in quotes")
        rows.append([label.strip(), description.strip()])
    return rows


def _csv_rows(lines: list[str]) -> list[list[str]]:
    if lines and lines[0].lower().startswith("sep="):
        lines = lines[1:]
    # The separator is the one that most often comes first in a line, outside quotes.
    first = [match[0] for line in lines if (match := re.search(r"[,;\t]", re.sub(r'"[^"]*"', "", line)))]
    delimiter = max(",;\t", key=first.count)
    rows = csv.reader((line + "\n" for line in lines), delimiter=delimiter, skipinitialspace=True, strict=True)
    return [[cell.strip() for cell in row] for row in rows]
