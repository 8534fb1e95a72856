"""The sample and the expected answers of a batch, and what the batch records of them."""

from bisect import bisect_left
from collections.abc import Collection, Mapping, Sequence
from statistics import fmean
from typing import Final

import msgspec

from wsaios.batches.trial.expected import Expected, name_in
from wsaios.batches.trial.grading import Grader
from wsaios.batches.trial.order import random_order
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.tables.row_numbers import sample_in

MAX_SAMPLE: Final = 10_000
"""A batch's metadata lists the rows of its sample, and is read and written often."""


class Trial(msgspec.Struct, frozen=True):
    """The sample and the expected answers of a batch.

    Attributes:
        rows: The number of rows of the whole input, without any blank rows that are skipped.
        numbers: The numbers of the rows that the batch has, in input order; None if it has all.
        expected: The expected answers of the whole input, by column. A trial from `trial_in` has only their graders.
        is_in_rows: Whether the batch's rows have these columns, so that it can be graded later.
        lengths: For a sample, the estimated tokens of each prompt of the input; empty if they are not known.
        example_rows: The rows that have an expected answer but are not graded, because they are among the examples.
        parts: With the option `split`, the number of parts that each of the `lengths` covers.
        with_text: The ascending numbers of the `rows`, if blank rows are skipped between them.
    """

    rows: int
    numbers: list[int] | None = None
    expected: dict[str, Expected] = {}
    is_in_rows: bool = False
    lengths: Sequence[int] = ()
    example_rows: frozenset[int] = frozenset()
    parts: Sequence[int] = ()
    with_text: Sequence[int] = ()

    @property
    def input_numbers(self) -> Sequence[int]:
        """The numbers of the rows from which a sample is drawn."""
        return self.with_text or range(1, self.rows + 1)

    @property
    def graders(self) -> dict[str, Grader]:
        """The grader of each column."""
        return {column: expected.grader for column, expected in self.expected.items()}

    @property
    def graded_rows(self) -> set[int]:
        """The numbers of the rows that have any expected answer, and are no examples."""
        return {number for expected in self.expected.values() for number in expected.answers} - self.example_rows

    def cells(self, number: int, columns: Mapping[str, object]) -> dict[str, object]:
        """Return a row's expected answers by column: those read when the batch was planned, or those in `columns`."""
        return {
            column: answers.get(number) if answers else columns.get(name_in(columns, column))
            for column, (_, answers) in self.expected.items()
        }

    def meta(self, numbers: Sequence[int]) -> dict[str, object]:
        """Return what a batch of these rows records, so that it can be graded and its cost projected later."""
        meta: dict[str, object] = {}
        if self.is_in_rows:
            first, *others = (_StoredColumn(column, grader) for column, grader in self.graders.items())
            stored = msgspec.structs.replace(first, others=tuple(others), example_rows=tuple(sorted(self.example_rows)))
            meta["expect"] = msgspec.to_builtins(stored)
        positions = [bisect_left(self.input_numbers, number) for number in numbers] if self.lengths else []
        if self.parts:
            tokens = sum(self.lengths[at] for at in positions)
            parts = sum(self.parts[at] for at in positions)
            meta["prompt_lengths"] = [tokens / parts, sum(self.lengths) / sum(self.parts)]
            meta["input_parts"] = sum(self.parts)
        elif self.lengths:
            meta["prompt_lengths"] = [fmean(self.lengths[at] for at in positions), fmean(self.lengths)]
        return meta


class _StoredColumn(msgspec.Struct, frozen=True, omit_defaults=True):
    """A column of expected answers. Earlier releases stored only one, so the first one has the `others`."""

    column: str
    grader: Grader
    others: tuple[_StoredColumn, ...] = ()
    example_rows: tuple[int, ...] = ()


def trial_in(meta: Mapping[str, object], rows: int) -> Trial | None:
    """Return the trial of a batch that has recorded columns of expected answers. The answers are in its inputs."""
    try:
        first = msgspec.convert(meta.get("expect"), _StoredColumn)
    except msgspec.ValidationError:  # it is absent, or the submitter has used the key for something else
        return None
    expected = {stored.column: Expected(stored.grader, {}) for stored in (first, *first.others)}
    return Trial(rows, sample_in(meta, rows), expected, is_in_rows=True, example_rows=frozenset(first.example_rows))


def draw(numbers: Sequence[int], size: int | None, preferred: Collection[int] = ()) -> list[int] | None:
    """Return a sample of these row numbers in input order, or None if it would have all of them."""
    return None if size is None or size >= len(numbers) else sorted(random_order(numbers, size, preferred))


def check_sample(size: int | None, cheap_model: str | None) -> None:
    """Raise `InvalidInput` for a sample with a cheap model."""
    if size is not None and cheap_model is not None:
        reason = (
            "a sample cannot show what " + option("cheap_model") + " saves, because that grows with the number of "
            "rows; leave it out of the trial, and add it to the full run, which reuses the trial's answers"
        )
        raise InvalidInput(option("sample"), reason, code="conflict")
