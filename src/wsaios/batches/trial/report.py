"""Grade the results of a trial, and describe them in its summary."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

import msgspec

from wsaios.batches.trial.grading import Grader, Score, as_text
from wsaios.batches.trial.trial import Trial, name_in
from wsaios.kernel.codec.text import listed
from wsaios.kernel.trial_views import Accuracy, LabelRecall, Projection
from wsaios.kernel.usage import format_money
from wsaios.kernel.views import amount
from wsaios.tables.output.table import is_message

EXAMPLES: Final = 3
SHOWN_LABELS: Final = 8
_MATRIX_COLUMNS: Final = 15
_SHOWN_CHARS: Final = 60


class Example(msgspec.Struct, frozen=True):
    """The start of one row's input and of its answer."""

    row: int
    input: str
    answer: str


class TrialResults:
    """Collects the results of a batch. `inputs` has the text of the rows to show as examples, by row number."""

    def __init__(self, trial: Trial, inputs: Mapping[int, str], warn: Callable[[str], None] = lambda _: None) -> None:
        self._trial = trial
        self._grader = trial.grader or Grader("")
        self._score = Score(self._grader)
        self._inputs = inputs
        self._warn = warn
        self.examples: list[Example] = []

    def add(
        self, number: int, result: object, columns: Mapping[str, object], *, failed: bool, model: str = ""
    ) -> bool | None:
        """Add the row with this number in the input. Return whether it is correct, or None if that is not known."""
        value = result["content"] if is_message(result) else result
        if number in self._inputs and not failed:
            self.examples.append(
                Example(number, _shortened(self._inputs[number]), _shortened(self.answer_text(result)))
            )
        before = self._score.without_field
        correct = self._score.add(self.expected(number, columns), result, failed=failed, model=model)
        if self._score.without_field and not before and isinstance(value, dict):
            problem = f"a result has no field {self._grader.field!r}, first in row {number}, and so counts as wrong"
            self._warn(f"{problem}; it has {listed(value) or 'none'}; give the field the name of the expected column")
        return correct

    def answer_text(self, result: object) -> str:
        """Return a row's result as it is shown."""
        return as_text(self._grader.shown(result["content"] if is_message(result) else result))

    def expected(self, number: int, columns: Mapping[str, object]) -> object:
        """Return a row's expected answer: the one that was read when the batch was planned, or that in its columns."""
        if self._trial.expected or self._trial.column is None:
            return self._trial.expected.get(number)
        return columns.get(name_in(columns, self._trial.column))

    @property
    def accuracy(self) -> Accuracy | None:
        """The accuracy of the rows so far; None without expected answers."""
        return self._score.accuracy()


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
        yield from _accuracy_lines(accuracy)
        if accuracy.labels:
            yield from _label_lines(accuracy, whole=whole)
        yield from _scope_lines(accuracy)
    if projection is not None:
        yield _projection_line(projection)


def _accuracy_lines(accuracy: Accuracy) -> Iterator[str]:
    """Yield the share of correct rows, and the commonest mistakes."""
    graded = f"{accuracy.correct:,} of the {amount(accuracy.rows, 'row')} with an expected answer"
    yield f"accuracy: {accuracy.share:.1%} (95% interval: {accuracy.low:.1%} to {accuracy.high:.1%}), {graded}"
    for confusion in accuracy.confusions:
        expected = _shortened(confusion.expected) or "nothing"
        outcome = "failed" if confusion.answer is None else f"got {_shortened(confusion.answer) or 'nothing'}"
        yield f"  {amount(confusion.rows, 'row')}: expected {expected}, {outcome}"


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
    basis = f"at the average of {amount(projection.measured_rows, 'paid row')}"
    if projection.length_ratio != 1:
        basis += f", corrected because the whole input's prompts are {projection.length_ratio:g} times as long"
    return f"projected cost of all {projection.rows:,} rows: about {used} ({basis})"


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
    commonest = _shortened(accuracy.commonest_label or "nothing")
    return f"{scores}; always answering {commonest} would be right on {accuracy.commonest_share:.1%}"


def label_table(accuracy: Accuracy) -> list[list[str]]:
    """Return a header, and the cells of each label."""
    lines = [["label", "rows", "precision (95% interval)", "recall (95% interval)", "F1"]]
    for label in accuracy.labels:
        precision = _interval(label.precision, label.precision_low, label.precision_high)
        lines.append([_shortened(label.label), f"{label.rows:,}", precision, recall_text(label), _score(label.f1)])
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
    """Return a table as lines of text."""
    widths = [max(map(len, column)) for column in zip(*table, strict=True)]
    return ["  ".join(map(str.ljust, line, widths)).rstrip() for line in table]


def _interval(share: float | None, low: float | None, high: float | None) -> str:
    return "-" if share is None else f"{share:.1%} ({low:.1%} to {high:.1%})"


def _score(value: float | None) -> str:
    return "-" if value is None else f"{value:.3f}"


def _shortened(text: str) -> str:
    line = " ".join(text.split())
    return line if len(line) <= _SHOWN_CHARS else line[: _SHOWN_CHARS - 3] + "..."
