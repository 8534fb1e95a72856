"""Grade the results of a trial, and describe them in its summary."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

import msgspec

from wsaios.batches.trial.scores import Grade, RowScore
from wsaios.batches.trial.trial import Trial
from wsaios.batches.trial.values import as_text
from wsaios.kernel.codec.text import common_prefix, listed
from wsaios.kernel.costs.usage import format_money
from wsaios.kernel.reports.trial_views import Accuracy, Confusion, ItemFigures, LabelRecall, Projection
from wsaios.kernel.reports.views import amount
from wsaios.tables.output.table import answer_in

EXAMPLES: Final = 3
SHOWN_LABELS: Final = 8
WRONG_FIELDS: Final = "wrong_fields"
"""The column that names a row's wrong fields, if several are graded."""
_CONFUSIONS_OF_A_FIELD: Final = 3
_MATRIX_COLUMNS: Final = 15
_SHOWN_CHARS: Final = 60
_PARTS: Final = {1: "quarter", 2: "half", 3: "three quarters"}


class Example(msgspec.Struct, frozen=True):
    """The start of one row's input and of its answer."""

    row: int
    input: str
    answer: str


class TrialResults:
    """Collects the results of a batch. `inputs` has the text of the rows to show as examples, by row number."""

    def __init__(self, trial: Trial, inputs: Mapping[int, str], warn: Callable[[str], None] = lambda _: None) -> None:
        self._trial = trial
        self._graders = trial.graders
        self._score = RowScore(self._graders)
        self._inputs = inputs
        self._warn = warn
        self._warned: set[str] = set()
        self.examples: list[Example] = []
        self.example_rows = len(trial.example_rows)

    def add(
        self,
        number: int,
        result: object,
        columns: Mapping[str, object],
        *,
        failed: bool,
        model: str = "",
        margin: float | None = None,
    ) -> Grade:
        """Add the row with this number in the input, and return its grade."""
        if number in self._inputs and not failed:
            example = Example(number, shortened(self._inputs[number]), shortened(self._answer_text(result)))
            self.examples.append(example)
        if number in self._trial.example_rows:
            return Grade()
        cells = self._trial.cells(number, columns)
        grade = self._score.add(cells, result, failed=failed, model=model, margin=margin)
        if grade.wrong_fields:
            self._warn_of_missing_fields(number, result)
        return grade

    def _warn_of_missing_fields(self, number: int, result: object) -> None:
        for column, score in self._score.scores.items():
            if score.without_field and column not in self._warned:
                self._warned.add(column)
                problem = f"a result has no field {score.grader.field!r}, first in row {number}, and so counts as wrong"
                self._warn(
                    f"{problem}; it has {listed(answer_in(result))}; give the field the name of the expected column"
                )

    def mistake(
        self, number: int, result: object, columns: Mapping[str, object], wrong_fields: Sequence[str]
    ) -> tuple[str, str]:
        """Return a row's expected answer and its own as they are shown. Of several fields, they have the wrong ones."""
        cells = self._trial.cells(number, columns)
        if len(cells) == 1:
            return as_text(*cells.values()), self._answer_text(result)
        wrong = {column: grader for column, grader in self._graders.items() if grader.field in wrong_fields}
        expected = (f"{grader.field}: {as_text(cells[column])}" for column, grader in wrong.items())
        given = (f"{grader.field}: {as_text(grader.shown(grader.answer(result)))}" for grader in wrong.values())
        return " | ".join(expected), " | ".join(given)

    def _answer_text(self, result: object) -> str:
        answer = answer_in(result)
        if len(self._graders) == 1:
            (grader,) = self._graders.values()
            answer = grader.shown(answer)
        return as_text(answer)

    @property
    def flags(self) -> tuple[str, ...]:
        """The columns that the results get besides ``correct``."""
        return flags_of(self._trial)

    @property
    def accuracy(self) -> Accuracy | None:
        """The accuracy of the rows so far; None without expected answers."""
        return self._score.accuracy()


def flags_of(trial: Trial | None) -> tuple[str, ...]:
    """Return the columns that the results of a trial get besides ``correct``."""
    return (WRONG_FIELDS,) if trial is not None and len(trial.expected) > 1 else ()


def input_text(values: Mapping[str, object], columns: Sequence[str]) -> str:
    """Return a row's values in these columns as one text; all its values if it has none of them."""
    return " | ".join(map(as_text, [values[name] for name in columns if name in values] or values.values()))


def trial_lines(
    examples: tuple[Example, ...], accuracy: Accuracy | None, projection: Projection | None, *, whole: bool = False
) -> Iterator[str]:
    """Yield the summary's lines on a trial. With `whole`, they have all labels and the confusion table."""
    if examples:
        yield "some answers:"
        yield from (f"  row {example.row}: {example.input} -> {example.answer}" for example in examples)
    if accuracy is not None:
        yield _accuracy_line(accuracy)
        yield from grade_lines(accuracy, whole=whole)
        yield from _scope_lines(accuracy)
    if projection is not None:
        yield _projection_line(projection)


def example_lines(count: int) -> Iterator[str]:
    """Yield the summary's line on the rows that are not graded, because the model was given their labels."""
    if count:
        yield f"left out of the grades: {amount(count, 'row')} whose prompt is among the examples"


def _accuracy_line(accuracy: Accuracy) -> str:
    graded = f"{accuracy.correct:,} of the {amount(accuracy.rows, 'row')} with an expected answer"
    if accuracy.fields:
        graded += " are wholly right"
    elif accuracy.field is not None:
        graded += f" for {accuracy.field}"
    return f"accuracy: {share_text(accuracy)}, {graded}"


def grade_lines(accuracy: Accuracy, *, whole: bool = False) -> Iterator[str]:
    """Yield what follows the share of correct rows: the commonest mistakes, and figures by field, label and margin."""
    yield from _mistake_lines(accuracy, accuracy.confusions, "  ")
    if accuracy.items is not None and not accuracy.labels:
        yield _items_text(accuracy.items)
    for field in accuracy.fields:
        line = f"  {field.field}: {share_text(field)}, {field.correct:,} of {amount(field.rows, 'row')}"
        yield line if field.items is None else f"{line}; {_items_text(field.items)}"
        yield from _mistake_lines(field, field.confusions[:_CONFUSIONS_OF_A_FIELD], "    ")
    if accuracy.labels:
        yield from _label_lines(accuracy, whole=whole)
    yield from margin_lines(accuracy, "accuracy")


def margin_lines(accuracy: Accuracy, subject: str) -> Iterator[str]:
    """Yield the accuracy of the surest rows under a heading that starts with `subject`, if the rows have margins."""
    if accuracy.by_margin:
        yield f"{subject} by margin, among the graded rows:"
    for part in accuracy.by_margin:
        right = f"{part.share:.1%} ({part.correct:,} of {amount(part.rows, 'row')})"
        yield f"  surest {_PARTS[part.quarters]}: {right}, lowest margin {part.lowest_margin:g}"


def share_text(accuracy: Accuracy) -> str:
    """Return the share of correct rows with its interval."""
    return f"{accuracy.share:.1%} (95% interval: {accuracy.low:.1%} to {accuracy.high:.1%})"


def _mistake_lines(accuracy: Accuracy, shown: Sequence[Confusion], indent: str) -> Iterator[str]:
    """Yield a line for each of the `shown` confusions, and one for the wrong rows that they leave out."""
    for confusion in shown:
        expected, answer = _where_they_differ(confusion.expected, confusion.answer or "")
        outcome = "failed" if confusion.answer is None else f"got {answer or 'nothing'}"
        yield f"{indent}{amount(confusion.rows, 'row')}: expected {expected or 'nothing'}, {outcome}"
    left_out = accuracy.rows - accuracy.correct - sum(confusion.rows for confusion in shown)
    if shown and left_out > 0:
        yield f"{indent}and {amount(left_out, 'other wrong row')}"


def _where_they_differ(expected: str, answer: str) -> tuple[str, str]:
    """Shorten two texts. If they would then look the same, show them from shortly before their first difference."""
    if shortened(expected) != shortened(answer) or len(expected) <= _SHOWN_CHARS:
        return shortened(expected), shortened(answer)
    start = max(0, len(common_prefix(expected, answer)) - _SHOWN_CHARS // 3)
    return shortened(f"...{expected[start:]}"), shortened(f"...{answer[start:]}")


def _items_text(items: ItemFigures) -> str:
    precision = f"precision {_percent(items.precision)} ({items.correct:,} of {items.given:,} given)"
    return f"items: {precision}, recall {_percent(items.recall)} ({items.correct:,} of {items.expected:,} expected)"


def field_table(accuracy: Accuracy) -> list[list[str]]:
    """Return a header, and the cells of each of several fields."""
    lines = [["field", "rows", "accuracy (95% interval)", "precision of items", "recall of items"]]
    for field in accuracy.fields:
        items = (None, None) if field.items is None else (field.items.precision, field.items.recall)
        share = _interval(field.share, field.low, field.high)
        lines.append([field.field or "", f"{field.rows:,}", share, *map(_percent, items)])
    return lines


def _label_lines(accuracy: Accuracy, *, whole: bool) -> Iterator[str]:
    """Yield the figures of the worst labels, or with `whole` those of all labels and the confusion table."""
    yield overall_line(accuracy)
    header, *labels = label_table(accuracy)
    shown = labels if whole else labels[:SHOWN_LABELS]
    yield from (f"  {line}" for line in aligned([header, *shown]))
    if hidden := len(labels) - len(shown):
        yield f"  and {amount(hidden, 'further label')}; the worst are shown"
    if whole:
        yield "confusion table:"
        yield from (f"  {line}" for line in aligned(confusion_table(accuracy)))


def _projection_line(projection: Projection) -> str:
    tokens = amount(projection.tokens, "token")
    if projection.cost is None:
        used = f"{tokens}, at an unknown price"
    else:
        used = f"{format_money(projection.cost, projection.cost_usd)} for {tokens}"
    in_parts = "" if projection.parts is None else f" in {amount(projection.parts, 'part')}"
    basis = f"at the average of {amount(projection.measured_rows, 'paid part' if in_parts else 'paid row')}"
    if projection.length_ratio != 1:
        basis += f", corrected because the whole input's prompts are {projection.length_ratio:g} times as long"
    return f"projected cost of all {projection.rows:,} rows{in_parts}: about {used} ({basis})"


def _scope_lines(accuracy: Accuracy) -> Iterator[str]:
    """Say which rows the figures describe."""
    for model in accuracy.models:
        if model.graded:
            answered = f"{model.model} answered {model.graded:,} of the graded rows"
            yield f"{answered}, and {model.correct:,} of those are correct"
        else:
            rest = f"so the accuracy says nothing about its {amount(model.rows, 'answer')}"
            yield f"{model.model} answered none of the graded rows, {rest}"
    if accuracy.ungraded:
        yield f"these figures say nothing about the {amount(accuracy.ungraded, 'row')} without an expected answer"


def overall_line(accuracy: Accuracy) -> str:
    """Return the figures that sum up all labels."""
    scores = f"macro-F1: {_score(accuracy.macro_f1)}, Cohen's kappa: {_score(accuracy.kappa)}"
    commonest = shortened(accuracy.commonest_label or "nothing")
    return f"{scores}; always answering {commonest} would be right on {accuracy.commonest_share:.1%}"


def label_table(accuracy: Accuracy) -> list[list[str]]:
    """Return a header, and the cells of each label."""
    lines = [["label", "rows", "precision (95% interval)", "recall (95% interval)", "F1"]]
    for label in accuracy.labels:
        precision = _interval(label.precision, label.precision_low, label.precision_high)
        lines.append([shortened(label.label), f"{label.rows:,}", precision, recall_text(label), _score(label.f1)])
    return lines


def confusion_table(score: Accuracy) -> list[list[str]]:
    """Return a line for each expected answer and a column for each given one, or if those are many, list the cells."""
    cells = {
        (cell.expected or "(none)", "(failed)" if cell.answer is None else cell.answer or "(none)"): f"{cell.rows:,}"
        for cell in score.table
    }
    expected = dict.fromkeys(right for right, _ in cells)
    given = expected | dict.fromkeys(answer for _, answer in cells)
    if len(given) > _MATRIX_COLUMNS:
        return [["expected", "answer", "rows"], *([*pair, rows] for pair, rows in cells.items())]
    lines = ([right, *(cells.get((right, answer), "0") for answer in given)] for right in expected)
    return [["expected \\ answer", *given], *lines]


def recall_text(label: LabelRecall) -> str:
    """Return a label's recall with its interval."""
    return _interval(label.recall, label.recall_low, label.recall_high)


def aligned(table: Sequence[Sequence[str]]) -> list[str]:
    """Return a table as lines of text. A Chinese character takes two columns of a terminal."""
    from rich.cells import cell_len, set_cell_size  # noqa: PLC0415  # slow to import

    widths = [max(map(cell_len, column)) for column in zip(*table, strict=True)]
    return ["  ".join(map(set_cell_size, line, widths, strict=True)).rstrip() for line in table]


def _interval(share: float | None, low: float | None, high: float | None) -> str:
    return "-" if share is None else f"{share:.1%} ({low:.1%} to {high:.1%})"


def _percent(share: float | None) -> str:
    return "-" if share is None else f"{share:.1%}"


def _score(value: float | None) -> str:
    return "-" if value is None else f"{value:.3f}"


def shortened(text: str) -> str:
    """Return the start of a text, on one line."""
    line = " ".join(text.split())
    return line if len(line) <= _SHOWN_CHARS else line[: _SHOWN_CHARS - 3] + "..."
