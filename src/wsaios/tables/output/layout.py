"""The columns of a batch's results, and their names where two would have the same."""

import threading
from collections.abc import Collection, Iterator, Sequence
from itertools import product
from typing import IO, Final

import msgspec

from wsaios.tables.output.table import Table

RESULT_COLUMNS: Final = ("id", "result")
INPUT_PREFIX: Final = "input_"
_RESULT_PREFIX: Final = "result_"


class ResultLayout(msgspec.Struct, frozen=True):
    """The columns of a results file, in this order. Create it with `of`.

    Attributes:
        own: The columns that the file always has, among them ``result``.
        truncated: The column that marks results which the token limit cut off. It exists only if there are any.
        inputs: The columns that are copied from the input.
        fields: The keys of a result that get a column each, except in JSON Lines.
    """

    own: tuple[str, ...]
    truncated: str
    inputs: tuple[str, ...]
    fields: tuple[str, ...]

    @classmethod
    def of(
        cls, own: Sequence[str] = RESULT_COLUMNS, inputs: Sequence[str] = (), fields: Sequence[str] = ()
    ) -> "ResultLayout":
        """Return the layout with these columns. `inputs` must differ from `own`."""
        return cls(tuple(own), free_name("truncated", inputs, _RESULT_PREFIX), tuple(inputs), tuple(fields))

    @property
    def width(self) -> int:
        """The number of columns in a table without truncated results."""
        return len(self.own) + len(self.inputs) + len(self.fields)

    def table(self, lines: IO[bytes], stop: threading.Event, *, any_truncated: bool, as_lines: bool = False) -> Table:
        """Return the table of these JSON lines, which have the marker only where it is true and lack the fields.

        With `as_lines` the table is for JSON Lines again, so it gets neither.
        """
        marker = {self.truncated: False} if any_truncated else {}
        columns = (*self.own, *marker, *self.inputs)
        if as_lines:
            return Table(columns, lines, stop)
        fields = {column: field for field, column in free_names(self.fields, columns, _RESULT_PREFIX).items()}
        return Table((*columns, *fields), lines, stop, marker, fields)

    def narrower(self) -> Iterator["ResultLayout"]:
        """Yield each layout that lacks some of the optional groups of columns."""
        for inputs, fields in product({self.inputs, ()}, {self.fields, ()}):
            if (other := msgspec.structs.replace(self, inputs=inputs, fields=fields)) != self:
                yield other


def free_name(name: str, taken: Collection[str], prefix: str) -> str:
    """Return the name, with the prefix as often as it takes to differ from those in `taken`."""
    while name in taken:
        name = prefix + name
    return name


def free_names(names: Collection[str], taken: Collection[str], prefix: str) -> dict[str, str]:
    """Return a distinct column for each name. Only a name in `taken` gets the prefix."""
    used, columns = {*names, *taken}, {}
    for name in names:
        columns[name] = free_name(name, used, prefix) if name in taken else name
        used.add(columns[name])
    return columns
