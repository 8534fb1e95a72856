"""The columns of a batch's results, and their names where two would have the same."""

import threading
from collections.abc import Collection, Iterator, Sequence
from itertools import product
from typing import IO, Final

import msgspec

from wsaios.kernel.value_type import ValueType
from wsaios.tables.originals import Originals
from wsaios.tables.output.column_types import declared_types
from wsaios.tables.output.table import Table

RESULT_COLUMNS: Final = ("id", "result")
INPUT_PREFIX: Final = "input_"
_RESULT_PREFIX: Final = "result_"


class ResultLayout(msgspec.Struct, frozen=True):
    """The columns of a results file, in this order. Create it with `of`.

    Attributes:
        own: The columns that the file always has, among them ``result``.
        truncated: The column that marks results which may be incomplete. It exists only if there are any.
        thinking: The column with what a model wrote before its answer. It exists only if a row has any.
        inputs: The columns that are copied from the input.
        fields: The keys of a result that get a column each, except in JSON Lines.
        error: The column that says why a row has no result, or None if the file has no such column.
        model: The column that says which model answered, or None if the batch has no cheap model.
        prompt_warning: The column that marks rows whose prompt was blank or cut. It exists only if there are any.
        answer: The type that a schema gives to the results, or None if they have no schema.
        originals: The `inputs` with the types that they have in the input, or None if its format has only JSON's.
        correct: The column that says whether a result is the expected one, or None if none are expected.
        leading: The columns that are moved to the front.
    """

    own: tuple[str, ...]
    truncated: str
    thinking: str
    inputs: tuple[str, ...]
    fields: tuple[str, ...]
    error: str | None
    model: str | None = None
    prompt_warning: str = "prompt_warning"
    answer: ValueType | None = None
    originals: Originals | None = None
    correct: str | None = None
    leading: tuple[str, ...] = ()

    @classmethod
    def of(
        cls,
        own: Sequence[str] = RESULT_COLUMNS,
        inputs: Sequence[str] = (),
        fields: Sequence[str] = (),
        *,
        keep_failed: bool = False,
        names_model: bool = False,
        graded: bool = False,
        answer: ValueType | None = None,
        originals: Originals | None = None,
    ) -> "ResultLayout":
        """Return the layout with these columns. `inputs` must differ from `own`."""
        optional = ("truncated", "thinking", "error", "model", "prompt_warning")
        truncated, thinking, error, model, warning = (free_name(name, inputs, _RESULT_PREFIX) for name in optional)
        wanted = error if keep_failed else None, model if names_model else None
        correct = free_name("correct", inputs, _RESULT_PREFIX) if graded else None
        return cls(
            tuple(own), truncated, thinking, tuple(inputs), tuple(fields), *wanted, warning, answer, originals, correct
        )

    @property
    def width(self) -> int:
        """The number of columns in a table without truncated results and thinking."""
        optional = sum(name is not None for name in (self.error, self.model, self.correct))
        return len(self.own) + len(self.inputs) + len(self.fields) + optional

    def table(
        self,
        lines: IO[bytes],
        stop: threading.Event,
        *,
        any_truncated: bool,
        any_thinking: bool = False,
        any_warning: bool = False,
        as_lines: bool = False,
        skip: str | None = None,
    ) -> Table:
        """Return the table of these JSON lines, which have the marker only where it is true and lack the fields.

        With `as_lines` the table is for JSON Lines again, so it gets neither. For `skip`, see `Table`.
        """
        marker = {self.truncated: False} if any_truncated else {}
        thinking = (self.thinking,) if any_thinking else ()
        beside = (name for name in (self.correct, self.model) if name is not None)
        warning = (self.prompt_warning,) if any_warning else ()
        first = (*self.own, *beside, *marker, *warning, *thinking, *self.inputs)
        first = tuple(dict.fromkeys((*self.leading, *first)))
        last = () if self.error is None else (self.error,)
        if as_lines:
            return Table((*first, *last), lines, stop, skip=skip)
        fields = {column: key for key, column in free_names(self.fields, (*first, *last), _RESULT_PREFIX).items()}
        types = declared_types(self.answer, "result", fields)
        originals = self.originals if self.inputs else None
        columns = (*first, *fields, *last)
        return Table(columns, lines, stop, marker, fields=fields, skip=skip, types=types, originals=originals)

    def narrower(self) -> Iterator["ResultLayout"]:
        """Yield each layout that lacks some of the optional columns."""
        for inputs, fields, error in product({self.inputs, ()}, {self.fields, ()}, {self.error, None}):
            if (other := msgspec.structs.replace(self, inputs=inputs, fields=fields, error=error)) != self:
                yield other


def error_text(kind: str, message: str) -> str:
    """Return the value of the error column: ``kind: message``, or whichever of them is not empty."""
    return ": ".join(part for part in (kind, message) if part)


def free_name(name: str, taken: Collection[str], prefix: str) -> str:
    """Return the name, with the prefix as often as it takes to differ from those in `taken`."""
    while name in taken:
        name = prefix + name
    return name


def free_names(names: Collection[str], taken: Collection[str], prefix: str) -> dict[str, str]:
    """Return a distinct column for each name. Only a name in `taken` gets the prefix."""
    used = {*names, *taken}
    columns = {}
    for name in names:
        columns[name] = free_name(name, used, prefix) if name in taken else name
        used.add(columns[name])
    return columns
