"""Recognize rows that are probably not meant as data, and leave them out on request."""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from itertools import chain, islice
from typing import Any, Final

from msgspec.structs import replace

from wsaios.kernel.errors import InputError
from wsaios.kernel.message import option
from wsaios.kernel.reports.views import amount
from wsaios.tables.formats.header import folded
from wsaios.tables.formats.rows import Findings, Row

EXTRA_ROWS: Final = {"headers": "part of a header", "hidden": "hidden in the sheet"}
"""The values of `Row.extra` and of the option `skip`."""
BLANK: Final = "blank"
"""The further value of that option, for the rows whose prompts have no text."""
ROW_COLUMN: Final = "source_row"
"""The column that, if it is wanted, has the number that a row would have if none were skipped."""
_IMPORT_ID: Final = re.compile(r"""\{["']ImportId["']""")
_SURVEY_MONKEY: Final = frozenset({"Response", "Open-Ended Response"})


def with_headers_marked(rows: Iterable[Row], names: list[str]) -> Iterator[Row]:
    """Mark the further header rows of a survey, and each row that repeats one of them or the column `names`."""
    rest = iter(rows)
    first = list(islice(rest, 2))
    headers = [_plain(names), *(_plain(row.values.values()) for row in _survey_headers(first))]
    # Comparing one cell first keeps this cheap for the rows that are data.
    ends = {header[-1] for header in headers} | {names[-1]}
    first_count = len(first)
    for row in chain(first, rest):
        last = next(reversed(row.values.values()))
        is_header = (last in ends or row.number <= first_count) and _plain(row.values.values()) in headers
        yield replace(row, extra="headers") if is_header else row


def _plain(cells: Iterable[Any]) -> list[str]:
    # Files that were joined keep their byte order marks, which also hide the first quote.
    return [str(cell).strip('\ufeff" ') for cell in cells]


def _survey_headers(first: list[Row]) -> list[Row]:
    """Return those of the first two rows that are Qualtrics' questions and import ids, or SurveyMonkey's choices."""
    for count, row in enumerate(first, 1):
        if _IMPORT_ID.match(str(next(iter(row.values.values())))):
            return first[:count]
    values = first[0].values if first else {}
    respelled = sum(folded(name) == folded(str(cell)) for name, cell in values.items())
    has_choices = next(iter(values.values()), None) == "" and not _SURVEY_MONKEY.isdisjoint(values.values())
    return first[:1] if respelled > 1 or has_choices else []


def skip_text(values: Iterable[str]) -> str:
    """Join values of the option `skip` in their standard order, in which ``blank:COLUMN`` comes last."""
    return ",".join(sorted(set(values), key=lambda value: (":" in value, value)))


def skip_option(*kinds: str) -> str:
    """Return the option that leaves out these kinds of rows, for a message."""
    return option("skip", skip_text(kinds))


def without_skipped(
    rows: Iterable[Row], source: str, skip: Collection[str], wanted: Collection[str], findings: Findings
) -> Iterator[Row]:
    """Note the extra rows, and yield all but the `EXTRA_ROWS` in `skip`, numbered without gaps.

    Raises:
        InputError: `ROW_COLUMN` is wanted, and the table has a column of that name.
    """
    counts = Counter[str]()
    first = dict[str, str]()
    number = 0
    adds_numbers = ROW_COLUMN in wanted and not EXTRA_ROWS.keys().isdisjoint(skip)
    for row in rows:
        if kind := row.extra:
            counts[kind] += 1
            description = (
                f"{amount(counts[kind], 'row')} ({EXTRA_ROWS[kind]}), first in {first.setdefault(kind, row.place)}"
            )
            if kind in skip:
                findings.add(f"extra {kind}", f"skipped {description}")
                continue
            remedy = skip_option(*skip, *counts)
            findings.add(f"extra {kind}", f"read as data: {description}; to leave such rows out, add " + remedy)
        number += 1
        if adds_numbers:
            if ROW_COLUMN in row.values:
                reason = f"the column {ROW_COLUMN!r} is needed for the rows' numbers; rename it"
                raise InputError(source, row.place, reason)
            yield replace(row, number=number, values={**row.values, ROW_COLUMN: row.number})
        else:
            yield row if number == row.number else replace(row, number=number)
