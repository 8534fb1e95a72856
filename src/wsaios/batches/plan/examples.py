"""Read the option ``examples``: a table with the prompt's columns and a label."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from wsaios.batches.rows.prompts import Prompts
from wsaios.batches.rows.reader import RowSelection, entries
from wsaios.batches.trial.grading import Grader
from wsaios.batches.trial.values import as_text, has_answer
from wsaios.definitions.batch_options import BatchOptions
from wsaios.definitions.examples import MAX_EXAMPLES, Example, prompt_key
from wsaios.definitions.labels import find_labels, folded_label
from wsaios.definitions.template import Template, template_of
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InputError, InvalidInput
from wsaios.kernel.message import Message, option
from wsaios.kernel.model_kinds import EMBEDDING_MODEL
from wsaios.kernel.views import BLANK_PROMPT, amount
from wsaios.tables.formats.header import folded
from wsaios.tables.formats.mapping import missing_column
from wsaios.tables.formats.rows import Row
from wsaios.tables.options import TableOptions
from wsaios.tables.output.layout import INPUT_PREFIX, RESULT_COLUMNS
from wsaios.tables.progress import UNREPORTED
from wsaios.tables.source import Source

LABEL_COLUMN: Final = "label"
_TEXT_ARGUMENTS: Final = ("text", "prompt")
_READING_HINT: Final = " (that option applies only to the input, so change the file of examples instead)"
_ZERO_FRACTION: Final = re.compile(r"^(-?\d+)\.0$")
_MISSING_VALUE: Final = re.compile(r"NA|<NA>|NaN|nan|NULL|\\N|#N/A|#(DIV/0|NUM|REF|VALUE)!|#NAME\?")
"""What R, pandas, databases and spreadsheets write into a cell that has no value."""


class ExampleTable:
    """The labelled rows of a table. `notes` say how it was read.

    Once `examples` has returned, `numbers` has the number of each example's first row, by its `prompt_key`.

    Args:
        column: The column of labels.
        options: Those of the batch, which has the `mapping` of arguments to columns.

    Raises:
        InvalidInput, InputError: the table cannot be read, or has no labels.
    """

    def __init__(
        self, source: Source, reading: TableOptions, column: str, options: BatchOptions, mapping: Mapping[str, str]
    ) -> None:
        self._name = source.name
        self._column = column
        self._options = options
        self.numbers: dict[str, int] = {}
        if options.prompt is None:
            self._inputs = [mapping[name] for name in _TEXT_ARGUMENTS if name in mapping] or list(_TEXT_ARGUMENTS)
        else:
            self._inputs = list(template_of(options.prompt).wanted)
        try:
            self._table = source.table(reading, [*self._inputs, column], self._inputs[0])
            self._table.load(UNREPORTED)
            first = next(iter(self._table.rows()), None)
            self._rows = list(self._labelled_rows())
        except InputError as error:
            raise (error.followed_by(_READING_HINT) if error.options else error) from None
        self.notes = [note + _READING_HINT if isinstance(note, Message) else note for note in self._table.notes]
        if not self._rows:
            raise self._without_labels(first)

    def examples(self) -> list[Example]:
        """Return the prompt and the label of each row.

        Raises:
            InvalidInput, InputError: a row gives no prompt, has an unknown label, or contradicts another row.
        """
        template = self._template()
        selection = RowSelection(self._name, self._table.kind, prompts=Prompts(EMBEDDING_MODEL, template=template))
        labels = tuple(self._options.labels or self._own_labels())
        grader = Grader(self._column, labels, self._table.decimal_comma, several=bool(self._options.multi_label))
        examples: list[Example] = []
        first_rows: dict[str, Row] = {}
        for row, entry in zip(self._rows, entries(map(self._as_input, self._rows), selection), strict=True):
            if template.warning(entry.columns) == BLANK_PROMPT:
                continue
            prompt = entry.arguments["text"]
            label = self._label_of(row, grader)
            first = first_rows.setdefault(prompt_key(prompt), row)
            if first is not row and (other := self._label_of(first, grader)) != label:
                reason = f"its label is {label!r:.80}, but {first.place} has the same text and {other!r:.80}"
                raise InputError(self._name, row.place, f"{reason}; correct or remove one of these examples")
            examples.append((prompt, label))
            self.numbers.setdefault(prompt_key(prompt), row.number)
        if not examples:
            raise InputError(self._name, "", "there are no examples, because no row with a label has a text")
        if blank := len(self._rows) - len(examples):
            self.notes.append(f"{self._name}: skipped {amount(blank, 'example')} with a label but no text")
        return examples

    def warnings(self) -> Iterator[str]:
        """Yield a warning for each of the table's own labels that probably stands for an empty cell."""
        if self._options.labels:
            return
        for label, count in self._spellings().items():
            if _MISSING_VALUE.fullmatch(label):
                problem = f"{label!r} is the label of {amount(count, 'example')} in {self._name}"
                remedy = "empty those cells if they have no label, or else list the labels in " + option("labels")
                yield f"warning: {problem}; " + remedy

    def _labelled_rows(self) -> Iterator[Row]:
        labelled = (row for row in self._table.rows() if has_answer(row.values.get(self._column)))
        for count, row in enumerate(labelled, 1):
            if count > MAX_EXAMPLES:
                raise InputError(self._name, row.place, f"there may be at most {MAX_EXAMPLES:,} examples")
            yield row

    def _without_labels(self, first: Row | None) -> InputError:
        if first is None or self._column in first.values:
            return InputError(self._name, "", f"there are no examples, because no row has a label in {self._column!r}")
        likely = "result" if "result" in first.values else "COLUMN"
        hint = "; name the column that has the examples' labels, as in " + option("examples_column", likely)
        return missing_column(first, self._column, self._name, hint)

    def _template(self) -> Template:
        """Return the batch's template, or else one that inserts the column which is sent without a template."""
        first = self._rows[0]
        if folded(self._column) in map(folded, self._inputs) and INPUT_PREFIX + self._column not in first.values:
            reason = f"the prompt also has the column {self._column!r}, so each example would show its own label"
            raise InvalidInput(option("examples_column"), reason, code="conflict")
        if self._options.prompt is not None:
            return template_of(self._options.prompt)
        columns = tuple(name for name in self._inputs if name in first.values)
        hint = "; say which columns have the text with " + option("prompt")
        if not columns:
            raise missing_column(first, self._inputs[0], self._name, hint)
        if len(columns) > 1:
            raise InputError(self._name, "", f"the examples have the columns {listed(columns)}" + hint)
        return Template("", ("", ""), columns)

    def _as_input(self, row: Row) -> Row:
        """Return a row of corrected results with the names that its kept columns had in the input."""
        if self._column != "result":
            return row
        kept = {name: row.values[INPUT_PREFIX + name] for name in RESULT_COLUMNS if INPUT_PREFIX + name in row.values}
        return Row(row.number, row.line, row.values | kept, file=row.file)

    def _own_labels(self) -> list[str]:
        """Return the labels in the table, each in its commonest spelling."""
        spellings = self._spellings()
        labels: dict[str, str] = {}
        for spelling in sorted(spellings, key=lambda spelling: (-spellings[spelling], spelling)):
            # pandas saves 1 as 1.0 in a column with gaps, and rows that are added by hand have 1.
            labels.setdefault(_ZERO_FRACTION.sub(r"\1", folded_label(spelling)), spelling)
        return sorted(labels.values())

    def _spellings(self) -> Counter[str]:
        return Counter(spelling for row in self._rows for spelling in self._spellings_in(row))

    def _spellings_in(self, row: Row) -> Sequence[str]:
        cell = row.values[self._column]
        # A frame stores numbered labels as floats once one of its rows has none.
        text = as_text(int(cell) if isinstance(cell, float) and cell.is_integer() else cell)
        if self._options.multi_label:
            return find_labels(text, ())
        if isinstance(cell, list | dict):
            reason = f"{text:.80} is not one label; for lists of labels, add " + option("multi_label", value=True)
            raise InputError(self._name, row.place, reason)
        return [text]

    def _label_of(self, row: Row, grader: Grader) -> str | list[str]:
        labels = grader.items(grader.expected(row.values[self._column]))
        for label in labels:
            if label not in grader.labels:
                reason = f"the example's label {label!r:.80} is not one of {listed(grader.labels)}"
                raise InputError(self._name, row.place, reason)
        return list(labels) if grader.several else labels[0]
