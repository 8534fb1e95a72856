"""Join a table of right answers to the rows of an input, by their ids."""

import unicodedata
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from typing import Final

from wsaios.batches.trial.expected import Note, such_as
from wsaios.batches.trial.values import NONE, as_shown, has_answer
from wsaios.kernel.errors import InputError
from wsaios.kernel.message import Message, option
from wsaios.kernel.reports.views import amount
from wsaios.tables.excel.cells import shown_texts
from wsaios.tables.files.opening import open_source
from wsaios.tables.formats.header import folded
from wsaios.tables.formats.mapping import missing_column, row_id
from wsaios.tables.formats.rows import Row
from wsaios.tables.options import DETECT
from wsaios.tables.source import InputTable, Source

_RESULT_ID: Final = "id"
"""The column in which a results file has the ids, so that a corrected one can serve as the answers."""
_PATH_HINT: Final = "; write each path with its subfolder, its suffix and its exact letter case"
_READING_HINT: Final = " (that option applies only to the input, so change the file of answers instead)"


@contextmanager
def reading_hint() -> Iterator[None]:
    """Add to an error that suggests an option, such as `decimal`, that this option is not for the file of answers."""
    try:
        yield
    except InputError as error:
        if not error.options:
            raise
        raise error.followed_by(_READING_HINT) from None


class InputIds:
    """The ids of an input's rows, up to the `limit`.

    Attributes:
        column: The column that has them, or None if they are the rows' numbers.
        count: The number of rows.
        rows_name: What messages call those rows.
        columns: The columns of the first row.
        numbers: The number of each row, by its id as text.
        spelling_hint: How to write an id, for the end of a message about ids that match no row.
    """

    def __init__(self, source: Source, table: InputTable, column: str | None, limit: int | None) -> None:
        """Read the input. Raises `InputError` if a row has no id."""
        self.column = column
        self.count = 0
        self.rows_name = "the input's rows" if limit is None else f"the input's first {amount(limit, 'row')}"
        self.columns: list[str] = []
        self.numbers: dict[str, int] = {}
        shown_ids: dict[str, int] = {}
        for row in islice(table.rows(), limit):
            if column is not None and (shown := shown_texts(row.values, row.formats).get(column)):
                shown_ids[shown] = row.number
            self.numbers[str(row.number if column is None else row_id(row, column, source=source.name))] = row.number
            self.columns = self.columns or list(row.values)
            self.count = row.number
        self._folder = f"/{source.path.name}/" if table.kind == "documents" else None
        self.spelling_hint = "" if self._folder is None else _PATH_HINT
        # A results file in CSV has a workbook's ids as they are shown, such as 00417.
        self._by_plain_id = {self._plain(input_id): number for input_id, number in (shown_ids | self.numbers).items()}

    def number_of(self, given: str) -> int | None:
        """Return the number of the row with this id. A document's path may also start at or above its folder."""
        if given in self.numbers:
            return self.numbers[given]
        plain = self._plain(given)
        if plain not in self._by_plain_id and self._folder is not None:
            plain = f"/{plain}".partition(self._folder)[2]
        return self._by_plain_id.get(plain)

    def _plain(self, input_id: str) -> str:
        # macOS stores accented letters in another form than people type them.
        plain = unicodedata.normalize("NFC", input_id.strip())
        return plain if self._folder is None else plain.replace("\\", "/").removeprefix("./")


class AnswersFile:
    """A table of right answers.

    Attributes:
        name: Its name in messages.
        table: How it is read.
        columns: Its columns, apart from the one that has the ids.
    """

    def __init__(self, name: str, id_column: str | None, wanted: Sequence[str], note: Note) -> None:
        """Read the file. `id_column` is that of the input, and `wanted` are the columns that may have answers.

        Raises:
            InvalidInput, InputError: it cannot be read, or has no column of ids.
        """
        id_names = list(dict.fromkeys([id_column or _RESULT_ID, _RESULT_ID]))
        source = open_source(name)
        with reading_hint():
            table = source.table(DETECT, [*id_names, *wanted], id_names[0])
            rows = [row for row in table.rows() if any(map(has_answer, row.values.values()))]
        for line in table.notes:
            note(line + _READING_HINT if isinstance(line, Message) else line)
        self.name = source.name
        self.table = table
        if not rows:
            raise InputError(self.name, "", "the file has no data rows")
        columns = dict.fromkeys(column for row in rows for column in row.values)
        self._id_column = next((column for column in id_names if column in columns), id_names[0])
        if self._id_column not in columns:
            hint = "; give that name to the column that joins the answers to the input's rows"
            if id_column is None:
                hint += " by their numbers; to join them by another column, name that with " + option("id_column")
            raise missing_column(rows[0], self._id_column, self.name, hint)
        self.columns = [column for column in columns if column != self._id_column]
        self._rows = rows
        # JSON can leave a key out, so its null is no empty cell: it says that the value is absent.
        self._null = NONE if table.kind in {"json", "jsonl"} else None

    def joined(self, ids: InputIds, columns: Sequence[str], note: Note) -> list[Row]:
        """Return these columns, in rows that have the numbers of the input's. Note the ids that cannot be joined.

        Raises:
            InputError: none of the ids is one of the input, or they are likely to mean another of its columns.
        """
        self._check_numbering(ids)
        answers: dict[int, dict[str, object]] = {}
        unmatched = []
        repeated: dict[int, str] = {}
        contradicted = set()
        for row in self._rows:
            given = self._id_of(row)
            cells = {column: self._cell(row, column) for column in columns}
            if (number := ids.number_of(given)) is None:
                unmatched.append(given)
            elif answers.setdefault(number, cells) is not cells:
                repeated[number] = given
                if answers[number] != cells:
                    contradicted.add(number)
        if not answers:
            reason = f"none of its ids, {such_as(unmatched)}, is that of one of {ids.rows_name}, {such_as(ids.numbers)}"
            raise InputError(self.name, "", reason)
        if unmatched:
            problem = f"{amount(len(unmatched), 'id')} matched none of {ids.rows_name}, {such_as(unmatched)}"
            note(f"{self.name}: {problem}{ids.spelling_hint}")
        if repeated:
            effect = "; where their answers differ, the row is not graded" if contradicted else ""
            note(f"{self.name}: several rows share {amount(len(repeated), 'id')}, {such_as(repeated.values())}{effect}")
        blank = dict.fromkeys(columns)
        return [Row(number, 0, blank if number in contradicted else answers[number]) for number in sorted(answers)]

    def _check_numbering(self, ids: InputIds) -> None:
        same_name = (column for column in ids.columns if folded(column) == folded(self._id_column))
        if ids.column is None and (own := next(same_name, None)) is not None:
            reason = f"the input has a column {own!r} too, but its rows are identified by their numbers; add "
            raise InputError(self.name, "", reason + option("id_column", own) + " (answers are reused)")

    def _id_of(self, row: Row) -> str:
        has_id = has_answer(row.values.get(self._id_column))
        return str(row_id(row, self._id_column, source=self.name)) if has_id else ""

    def _cell(self, row: Row, column: str) -> object:
        cell = as_shown(row.values, row.formats).get(column)
        return self._null if cell is None and column in row.values else cell
