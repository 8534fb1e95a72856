"""The numbers that a batch's rows have in its input, from the batch's metadata."""

from collections.abc import Mapping, Sequence

from wsaios.tables.blank_rows import numbers_with_text


def sample_in(meta: Mapping[str, object], rows: int) -> list[int] | None:
    """Return the input's row number for each of a batch's `rows`, if the batch is a sample."""
    numbers = meta.get("sample")
    # A program that submits a batch may use the key for something else.
    is_sample = isinstance(numbers, list) and len(numbers) == rows and all(type(number) is int for number in numbers)
    return numbers if is_sample and isinstance(numbers, list) else None


def numbers_in(meta: Mapping[str, object], rows: int) -> Sequence[int] | None:
    """Return the input's row number for each of a batch's `rows`, if it is a sample or has skipped blank rows."""
    return numbers_with_text(meta, rows) or sample_in(meta, rows)
