"""Leave the blank rows out of a workflow's input, or note a column that is often empty, as ``batch run`` does."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from itertools import combinations

from wsaios.batches.plan.inputs.blank_rows import (
    BlankSearch,
    deciding_placeholder,
    empty_placeholders,
    note_often_empty,
)
from wsaios.batches.rows.reader import RowSelection
from wsaios.cli.workflow.files.columns import ExpectedColumns
from wsaios.definitions.batch_definitions import no_effect
from wsaios.definitions.workflow.row_columns import is_blank_row
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.tables.formats.extra_rows import BLANK, skip_text
from wsaios.tables.formats.header import matches
from wsaios.tables.formats.rows import Row
from wsaios.tables.options import TableOptions
from wsaios.tables.progress import ReadingProgress
from wsaios.tables.source import InputTable


class SkipOptions:
    """The values of ``--skip``. It may be repeated, so that each input can have its own ``blank:COLUMN``.

    Attributes:
        kinds: The value for an input whose prompts have none of those columns; None if nothing is skipped.
    """

    def __init__(self, values: Sequence[str]) -> None:
        """Raise `InvalidInput` if a value is malformed."""
        given = [TableOptions(skip=value).checked() for value in values]
        self._kinds = {kind for options in given for kind in options.skipped}
        self._columns = [options.blank_column for options in given if options.blank_column]
        self.kinds = skip_text(self._kinds) or None

    def check(self, inputs: Collection[ExpectedColumns], included: Collection[str]) -> None:
        """Raise `InvalidInput` if blank rows are skipped or `included`, but no input's prompts say which are blank."""
        if BLANK not in {*self._kinds, *included}:
            return
        placeholders = list(dict.fromkeys(name for columns in inputs for name in columns.in_prompts))
        has_effect = any(columns.is_asked for columns in inputs) if BLANK in included else placeholders
        if not has_effect:
            reason = "blank needs a model step with `foreach: input.NAME` whose prompt names a column"
            raise no_effect("include" if BLANK in included else "skip", reason)
        for column in self._columns:
            deciding_placeholder(column, placeholders)

    def for_input(self, name: str, columns: ExpectedColumns) -> str | None:
        """Return the value for one input. Raises `InvalidInput` if several columns are named for it."""
        placeholders = columns.in_prompts
        named = [column for column in self._columns if matches(placeholders, [column])]
        own = {deciding_placeholder(column, placeholders) for column in named}
        if len(own) > 1:
            reason = f"only one column can say which rows of {name!r} are blank, not {listed(sorted(own))}"
            raise InvalidInput(option("skip"), reason, code="conflict")
        return skip_text([*(self._kinds - {BLANK}), f"{BLANK}:{own.pop()}"]) if own else self.kinds


def skip_blank_rows(table: InputTable, columns: ExpectedColumns, progress: ReadingProgress) -> None:
    """Leave out the rows that have no text for any step's prompt, or none in the column of ``blank:COLUMN``.

    Raises:
        InputError: all rows are blank.
    """
    if BLANK not in table.options.skipped or not columns.in_prompts:
        return
    column = table.options.blank_column
    deciding = [column] if column else columns.in_prompts
    intake = RowSelection(table.name, table.kind)
    BlankSearch(table, intake, lambda row: empty_placeholders(row, deciding, intake) == deciding).leave_out(progress)


def check_alignment(values: Mapping[str, object], blank: Mapping[str, Sequence[int]]) -> None:
    """Raise `InvalidInput` if two inputs may belong together row by row, and have lost different `blank` rows.

    Lists of the same length are written side by side, and steps may pair them by position.
    """
    lengths = {name: len(rows) for name, rows in values.items() if isinstance(rows, list)}
    for first, second in combinations(lengths, 2):
        first_blank = blank.get(first, ())
        second_blank = blank.get(second, ())
        were_equal = lengths[first] + len(first_blank) == lengths[second] + len(second_blank)
        if first_blank != second_blank and (were_equal or lengths[first] == lengths[second]):
            when = "before" if were_equal else "after"
            reason = (
                f"{first!r} and {second!r} have the same number of rows {when} the blank ones are skipped, and they "
                "would lose different rows, so unrelated rows could end up side by side; if they belong together, "
                "put their columns in one file, and otherwise delete the blank rows from the files"
            )
            raise InvalidInput(option("skip"), reason, code="conflict")


def note_empty_columns(table: InputTable, columns: ExpectedColumns, rows: Sequence[Row]) -> None:
    """Note each column that is often empty beside others in a prompt, unless the user has chosen the deciding one."""
    if table.options.blank_column or not columns.beside_others:
        return
    if BLANK not in table.options.included:
        rows = [row for row in rows if not is_blank_row(row.values, columns.in_prompts)]
    intake = RowSelection(table.name, table.kind)
    empty_counts = Counter(name for row in rows for name in empty_placeholders(row, columns.beside_others, intake))
    note_often_empty(table, empty_counts, len(rows))
