"""Grade the results of a trial, and describe them in its summary."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

import msgspec

from wsaios.kernel.trial_views import Accuracy, Projection
from wsaios.kernel.usage import format_money
from wsaios.kernel.views import amount
from wsaios.sdk.trial.grading import Score, as_text
from wsaios.sdk.trial.trial import Trial, name_in
from wsaios.tables.output.table import is_message

EXAMPLES: Final = 3
_SHOWN_CHARS: Final = 60


class Example(msgspec.Struct, frozen=True):
    """The start of one row's input and of its answer."""

    row: int
    input: str
    answer: str


class TrialResults:
    """Collects the results of a batch. `inputs` has the text of the rows to show as examples, by row number."""

    def __init__(self, trial: Trial, inputs: Mapping[int, str]) -> None:
        self._trial = trial
        self._score = None if trial.grader is None else Score(trial.grader)
        self._inputs = inputs
        self.examples: list[Example] = []

    def add(self, number: int, result: object, columns: Mapping[str, object], *, failed: bool) -> bool | None:
        """Add the row with this number in the input. Return whether it is correct, or None if that is not known."""
        if number in self._inputs and not failed:
            answer = as_text(result["content"] if is_message(result) else result)
            self.examples.append(Example(number, _shortened(self._inputs[number]), _shortened(answer)))
        return None if self._score is None else self._score.add(self.expected(number, columns), result, failed=failed)

    def expected(self, number: int, columns: Mapping[str, object]) -> object:
        """Return a row's expected answer: the one that was read when the batch was planned, or that in its columns."""
        if self._trial.expected or self._trial.column is None:
            return self._trial.expected.get(number)
        return columns.get(name_in(columns, self._trial.column))

    @property
    def accuracy(self) -> Accuracy | None:
        """The accuracy of the rows so far; None without expected answers."""
        return None if self._score is None else self._score.accuracy()


def input_text(values: Mapping[str, object], columns: Sequence[str]) -> str:
    """Return a row's values in these columns as one text; all its values if it has none of them."""
    return " | ".join(map(as_text, [values[name] for name in columns if name in values] or values.values()))


def trial_lines(
    examples: tuple[Example, ...], accuracy: Accuracy | None, projection: Projection | None
) -> Iterator[str]:
    """Yield the summary's lines on a trial."""
    if examples:
        yield "some answers:"
        yield from (f"  row {each.row}: {each.input} -> {each.answer}" for each in examples)
    if accuracy is not None:
        graded = f"{accuracy.correct:,} of the {amount(accuracy.rows, 'row')} with an expected answer"
        yield f"accuracy: {accuracy.share:.1%} (95% interval: {accuracy.low:.1%} to {accuracy.high:.1%}), {graded}"
        for each in accuracy.confusions:
            outcome = "failed" if each.answer is None else f"got {_shortened(each.answer)}"
            yield f"  {amount(each.rows, 'row')}: expected {_shortened(each.expected)}, {outcome}"
    if projection is not None:
        used = amount(projection.tokens, "token")
        if projection.cost is None:
            used += ", at an unknown price"
        else:
            used = f"{format_money(projection.cost, projection.cost_usd)} for {used}"
        basis = f"at the average of {amount(projection.measured_rows, 'paid row')}"
        yield f"projected cost of all {projection.rows:,} rows: about {used} ({basis})"


def _shortened(text: str) -> str:
    line = " ".join(text.split())
    return line if len(line) <= _SHOWN_CHARS else line[: _SHOWN_CHARS - 3] + "..."
