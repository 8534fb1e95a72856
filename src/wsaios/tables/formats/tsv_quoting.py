"""Decide from the whole of a tab-separated file whether its quotes enclose values, or are text."""

import csv
import math
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from wsaios.kernel.errors import InputError
from wsaios.kernel.message import option
from wsaios.tables.formats.header import used_width
from wsaios.tables.formats.rows import Findings

_ENCLOSED: Final = re.compile(r'(?:^|\t)"')
_BARE: Final = re.compile(r'(?:^|\t)[^\t"]+"')
_DOUBLED: Final = re.compile(r'(?:^|\t)"[^\t"]*""[^\t\r\n]')


class _Reading(NamedTuple):
    """How well one way of reading fits a file.

    Attributes:
        fault: the first line that does not fit the header, or infinity.
        joined: the line of the first value that has several, or infinity.
        widths: the numbers of fields that the records have.
    """

    fault: float
    joined: float
    widths: set[int]


def is_quoted(open_lines: Callable[[], Iterable[str]], width: int, findings: Findings) -> bool:
    """Return whether quotes enclose values, and note the decision unless it is certain and the usual one.

    Each call of `open_lines` starts at the header, which has `width` fields.
    """
    enclosed = bare = doubled = False
    with suppress(InputError):  # the reader of the rows reports it
        for text in open_lines():
            if '"' in text:
                enclosed = enclosed or bool(_ENCLOSED.search(text))
                bare = bare or bool(_BARE.search(text))
                doubled = doubled or bool(_DOUBLED.search(text))
    if not enclosed:
        return True
    quoted = _read(open_lines(), quotes=True)
    literal = _read(open_lines(), quotes=False)
    if quoted.fault != literal.fault:
        verdict = quoted.fault > literal.fault
    elif quoted.widths < literal.widths or next(iter(open_lines())).startswith('"'):
        # Only quoting gives the rows one width, or explains the quotes around a column's name.
        verdict = True
    elif quoted.joined < quoted.fault:
        # Every line has the header's fields, which the lines of one value would hardly have.
        verdict = width == 1
    else:
        # A program that quotes also does so for a value with a quote inside, and doubles that quote.
        verdict = doubled or not bare
    if not verdict:
        remedy = option("quoting", "standard")
        findings.add("quotes", "quotes are read as part of the text (override with " + remedy + ")", adjusts=True)
    elif quoted.fault == literal.fault and not doubled:
        remedy = option("quoting", "none")
        findings.add("quotes", "quotes around a value are removed; if they are part of the text, add " + remedy)
    return verdict


def _read(lines: Iterable[str], *, quotes: bool) -> _Reading:
    reader = csv.reader(lines, delimiter="\t", quoting=csv.QUOTE_MINIMAL if quotes else csv.QUOTE_NONE, strict=True)
    records: Iterator[list[str]] = (cells for cells in reader if used_width(cells))
    joined = math.inf
    widths = set[int]()
    try:
        header = next(records, [])
        named = used_width(header)
        widths.add(len(header))
        for cells in records:
            if len(cells) < named or used_width(cells) > len(header):
                return _Reading(reader.line_num, joined, widths)
            widths.add(len(cells))
            if joined == math.inf and any("\n" in cell or "\r" in cell for cell in cells):
                joined = reader.line_num
    except csv.Error, InputError:
        return _Reading(reader.line_num, joined, widths)
    return _Reading(math.inf, joined, widths)
