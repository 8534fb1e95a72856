"""Sum up the grades of a batch, for each field and for its rows as a whole."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from wsaios.batches.trial.figures import ConfusionTable, cells_of, surest_rows, with_label_figures
from wsaios.batches.trial.grading import Grader
from wsaios.definitions.template import decoded
from wsaios.kernel.reports.trial_views import Accuracy, ItemFigures, ModelRows
from wsaios.kernel.statistics.wilson import wilson_interval


class _Outcomes:
    """Counts right, wrong and ungraded rows, by the model that answered them."""

    def __init__(self) -> None:
        self._rows: Counter[tuple[str, bool | None]] = Counter()

    def add(self, model: str, *, correct: bool | None) -> None:
        self._rows[model, correct] += 1

    def accuracy(self) -> Accuracy | None:
        totals: Counter[bool | None] = Counter()
        for (_, outcome), rows in self._rows.items():
            totals[outcome] += rows
        correct = totals[True]
        if not (graded := correct + totals[False]):
            return None
        low, high = wilson_interval(correct, graded)
        models = tuple(map(self._rows_of, sorted({model for model, _ in self._rows if model})))
        return Accuracy(graded, correct, correct / graded, low, high, (), ungraded=totals[None], models=models)

    def _rows_of(self, model: str) -> ModelRows:
        right, wrong, ungraded = (self._rows[model, outcome] for outcome in (True, False, None))
        return ModelRows(model, right + wrong + ungraded, right + wrong, right)


class Score:
    """Grades the rows of one batch by one column. `without_field` counts the wrong results that lack its field."""

    def __init__(self, grader: Grader) -> None:
        self.grader = grader
        self._right: ConfusionTable = Counter()
        self._wrong: ConfusionTable = Counter()
        self._outcomes = _Outcomes()
        self._items: Counter[str] = Counter()
        self._margins: list[tuple[float, bool]] = []
        self.without_field = 0

    def add(
        self, cell: object, result: object, *, failed: bool = False, model: str = "", margin: float | None = None
    ) -> bool | None:
        """Count a row, and return whether it is correct; None if its cell is empty. A failed row is wrong.

        `model` says who answered, in a batch with a cheap model. `margin` says how sure an embedding model was.
        """
        grader = self.grader
        expected = grader.expected(cell)
        answer = grader.answer(result)
        correct = None if expected is None else not failed and grader.is_same(answer, expected)
        self._outcomes.add(model, correct=correct)
        if correct is not None and margin is not None:
            self._margins.append((margin, correct))
        if correct is False:
            self._wrong[grader.items(expected), None if failed else grader.items(answer)] += 1
            self.without_field += grader.lacks_field(result) and not isinstance(decoded(expected), Mapping)
        elif correct and grader.labels:
            self._right[grader.items(expected), grader.items(answer)] += 1
        if expected is not None and (counts := grader.item_counts(None if failed else answer, expected)):
            self._items.update(counts._asdict())
        return correct

    def accuracy(self, confusions: int | None = 5) -> Accuracy | None:
        """Return the figures with so many of the most frequent confusions, or None if no row has been graded."""
        if (overall := self._outcomes.accuracy()) is None:
            return None
        overall = replace(
            overall,
            confusions=cells_of(self._wrong, confusions),
            without_field=self.without_field,
            field=self.grader.field if self.grader.path else None,
            items=self._item_figures(),
            by_margin=surest_rows(self._margins),
        )
        labels = self.grader.labels
        return with_label_figures(overall, self._right + self._wrong, labels) if labels else overall

    def _item_figures(self) -> ItemFigures | None:
        if not self._items:
            return None
        expected = self._items["expected"]
        given = self._items["given"]
        correct = self._items["correct"]
        precision = correct / given if given else None
        recall = correct / expected if expected else None
        return ItemFigures(expected, given, correct, precision, recall)


class Grade(NamedTuple):
    """Whether all graded fields of a row are right, or None if it has none; and the names of the wrong ones."""

    correct: bool | None = None
    wrong_fields: Sequence[str] = ()


class RowScore:
    """Grades the rows of one batch by any number of columns. `scores` has the `Score` of each."""

    def __init__(self, graders: Mapping[str, Grader]) -> None:
        self.scores = {column: Score(grader) for column, grader in graders.items()}
        self._outcomes = _Outcomes()

    def add(
        self,
        cells: Mapping[str, object],
        result: object,
        *,
        failed: bool = False,
        model: str = "",
        margin: float | None = None,
    ) -> Grade:
        """Count a row whose expected answers are `cells`, by column. For the other arguments, see `Score.add`."""
        is_graded = False
        wrong_fields = []
        for column, score in self.scores.items():
            is_right = score.add(cells.get(column), result, failed=failed, model=model, margin=margin)
            is_graded |= is_right is not None
            if is_right is False:
                wrong_fields.append(score.grader.field)
        correct = not wrong_fields if is_graded else None
        self._outcomes.add(model, correct=correct)
        return Grade(correct, wrong_fields)

    def accuracy(self, confusions: int | None = 5) -> Accuracy | None:
        """Return the figures of the only column, or those of whole rows with each field's; None if none is graded."""
        if len(self.scores) == 1:
            return next(iter(self.scores.values())).accuracy(confusions)
        if (overall := self._outcomes.accuracy()) is None:
            return None
        fields = tuple(
            replace(accuracy, field=score.grader.field)
            for score in self.scores.values()
            if (accuracy := score.accuracy(confusions)) is not None
        )
        return replace(overall, fields=fields, without_field=max(field.without_field for field in fields))
