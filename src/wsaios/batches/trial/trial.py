"""Draw the rows of a sample, and read the expected answers, before anything runs."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from statistics import fmean
from typing import Final

import msgspec

from wsaios.batches.trial.grading import Grader
from wsaios.batches.trial.order import random_order
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.views import amount
from wsaios.tables.formats.header import folded, wanted_names
from wsaios.tables.formats.mapping import missing_column
from wsaios.tables.formats.rows import Row

MAX_SAMPLE: Final = 10_000
"""A batch's metadata lists the rows of its sample, and is read and written often."""
SAMPLE: Final = "sample"
"""The key of that list."""
INPUT_ROWS: Final = "input_rows"
"""The key of the number of rows from which a sample was drawn."""
EXPECT: Final = "expect"
"""The key under which the metadata has the column of expected answers, and how it is compared."""
LENGTHS: Final = "prompt_lengths"
"""The key of the mean length of a sample's prompts, and that of the whole input's."""
_LISTED_VALUES: Final = 5


class Trial(msgspec.Struct, frozen=True):
    """The sample and the expected answers of a batch.

    Attributes:
        rows: The number of rows of the whole input.
        numbers: The numbers of the rows that the batch has, in input order; None if it has all.
        expected: By row number, the expected answer of each row of the input that has one.
        grader: None if no column has expected answers.
        column: That column, unless the batch's rows lack it.
        lengths: For a sample, the estimated tokens of each prompt of the input; empty if they are not known.
    """

    rows: int
    numbers: list[int] | None
    expected: dict[int, object] = {}
    grader: Grader | None = None
    column: str | None = None
    lengths: Sequence[int] = ()

    def meta(self, numbers: Sequence[int]) -> dict[str, object]:
        """Return what a batch of these rows records, so that it can be graded and its cost projected later."""
        meta: dict[str, object] = {}
        if self.column is not None:
            meta[EXPECT] = msgspec.to_builtins(_Expected(self.column, self.grader))
        if self.lengths:
            meta[LENGTHS] = [fmean(self.lengths[number - 1] for number in numbers), fmean(self.lengths)]
        return meta


class _Expected(msgspec.Struct, frozen=True):
    column: str
    grader: Grader | None


def trial_in(meta: Mapping[str, object], rows: int) -> Trial | None:
    """Return the trial of a batch that has recorded a column of expected answers. The answers are in its inputs."""
    try:
        expected = msgspec.convert(meta.get(EXPECT), _Expected)
    except msgspec.ValidationError:  # it is absent, or the submitter has used the key for something else
        return None
    return Trial(rows, sample_in(meta, rows), {}, expected.grader, expected.column)


def name_in(values: Mapping[str, object], column: str) -> str:
    """Return a row's name for a column, which may differ in letter case or spaces."""
    return column if column in values else next(iter(wanted_names(values, [column])), column)


def draw(rows: int, size: int | None, preferred: Collection[int] = ()) -> list[int] | None:
    """Return the row numbers of a sample in input order, or None if it would have all rows."""
    return None if size is None or size >= rows else sorted(random_order(rows, size, preferred))


def sample_in(meta: Mapping[str, object], rows: int) -> list[int] | None:
    """Return the input's row number for each of a batch's `rows`, if the batch is a sample."""
    numbers = meta.get(SAMPLE)
    # A program that submits a batch may use the key for something else.
    is_sample = isinstance(numbers, list) and len(numbers) == rows and all(type(number) is int for number in numbers)
    return numbers if is_sample and isinstance(numbers, list) else None


def check_sample(size: int | None, cheap_model: str | None) -> None:
    """Raise `InvalidInput` for a sample with a cheap model."""
    if size is not None and cheap_model is not None:
        reason = (
            "a sample cannot show what " + option("cheap_model") + " saves, because that grows with the number of "
            "rows; leave it out of the trial, and add it to the full run, which reuses the trial's answers"
        )
        raise InvalidInput(option("sample"), reason, code="conflict")


def check_unused(column: str, used: Iterable[str]) -> None:
    """Raise `InvalidInput` if the column of expected answers is among those that are sent."""
    if folded(column) in map(folded, used):
        reason = f"the prompt or the handler also gets the column {column!r}, so it would see the right answer"
        raise InvalidInput(option("expect"), reason + "; remove it there, or name another column", code="conflict")


def read_expected(
    rows: Iterable[Row], column: str, grader: Grader, source: str, note: Callable[[str], None]
) -> tuple[int, dict[int, object]]:
    """Return the number of rows, and the expected answers by row number.

    Raises:
        InputError: no row has the column, or none has an answer in it that could be given.
    """
    first = None
    count = 0
    has_column = False
    expected = dict[int, object]()
    for row in rows:
        first = first or row
        count = row.number
        name = name_in(row.values, column)
        has_column |= name in row.values
        if (value := grader.expected(row.values.get(name))) is not None:
            expected[row.number] = value
    if first is None:
        return 0, {}
    if not has_column:
        raise missing_column(first, column, source, "; " + option("expect") + " names the column of right answers")
    if not expected:
        raise InputError(source, "", f"the column {column!r} is empty; give the right answer for at least some rows")
    labels = set(grader.labels)
    cells = list(map(grader.items, expected.values())) if grader.labels else []
    if unknown := [cell[-1] for cell in cells if not labels.issuperset(cell)]:
        values = f"such as {listed(list(dict.fromkeys(unknown))[:_LISTED_VALUES])}"
        if len(unknown) == len(cells) and all(map(labels.isdisjoint, cells)):
            raise InputError(source, "", f"the column {column!r} has none of the labels, but values {values}")
        where = amount(len(unknown), "row")
        note(f"in {where}, {column!r} has a value that is not a label, {values}; any answer there counts as wrong")
    return count, expected
