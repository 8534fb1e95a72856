"""Sum up the grades of all folds, and describe them in a summary."""

from collections.abc import Iterator
from typing import Final

import msgspec

from wsaios.batches.folds.run import FoldRun
from wsaios.batches.plan.folds import grader_of
from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.results.error_counts import one_line
from wsaios.batches.trial.report import grade_lines, share_text, shortened
from wsaios.batches.trial.scores import Score
from wsaios.batches.trial.values import as_text
from wsaios.kernel.costs.usage import Usage, format_usage
from wsaios.kernel.message import option
from wsaios.kernel.reports.trial_views import Accuracy
from wsaios.kernel.reports.views import amount

WHEN_IT_HOLDS: Final = "the estimate holds for the other rows only if the examples are a random sample of them"
_DISAGREEMENTS: Final = 5


class Disagreement(msgspec.Struct, frozen=True):
    """An example whose `label` is not the model's `answer`. `row` is its number in the table of examples."""

    row: int
    prompt: str
    label: str
    answer: str
    margin: float | None


class CrossValidation(msgspec.Struct, frozen=True):
    """How a model did on its examples, when it was asked about each without the examples of its fold.

    Attributes:
        disagreements: Up to five wrong answers: those with the highest margins, or without margins the first.
        failed: The examples without a result. Those whose answer was unusable count as wrong.
        ran: The examples that finished in this run rather than in an earlier one.
        usage: What the folds have used, including their earlier runs; None if they have used nothing.
    """

    folds: int
    accuracy: Accuracy
    disagreements: tuple[Disagreement, ...]
    failed: int
    first_error: str | None
    ran: int
    usage: Usage | None


def cross_validation_of(run: FoldRun) -> CrossValidation | None:
    """Return the figures of a run; None unless it has folds, and all of them have finished."""
    if not run.folds or len(run.batches) < len(run.folds):
        return None
    grader = grader_of(run.folds[0].plan)
    score = Score(grader)
    disagreements = []
    errors = []
    for fold in run.folds:
        for number, (prompt, label) in fold.examples.items():
            row = run.results[number]
            margin = row.outcome.margin
            if row.error is not None:
                errors.append(one_line(row.error))
            if row.outcome.unanswered:
                continue
            is_right = score.add(label, row.value, failed=row.error is not None, margin=margin)
            if row.error is None and not is_right:
                answer = as_text(grader.shown(grader.answer(row.value)))
                disagreements.append(Disagreement(number, prompt, as_text(grader.shown(label)), answer, margin))
    if (accuracy := score.accuracy()) is None:
        return None
    disagreements.sort(key=lambda wrong: (-(wrong.margin or 0), wrong.row))
    return CrossValidation(
        folds=len(run.folds),
        accuracy=accuracy,
        disagreements=tuple(disagreements[:_DISAGREEMENTS]),
        failed=len(errors),
        first_error=next(iter(errors), None),
        ran=run.ran,
        usage=run.spent.view() if run.spent.tokens or run.spent.nanocost else None,
    )


def estimate_lines(validation: CrossValidation | None, *, quiet: bool = False, whole: bool = False) -> Iterator[str]:
    """Yield the summary's lines on the folds. `whole` is as in `trial_lines`.

    A `quiet` run still gets the estimate itself, because no file or column has it.
    """
    if validation is None:
        return
    accuracy = validation.accuracy
    graded = f"{accuracy.correct:,} of the {amount(accuracy.rows, 'example')}"
    yield f"estimated accuracy: {share_text(accuracy)}, {graded}, by cross-validation in {validation.folds} folds"
    if not quiet:
        yield from grade_lines(accuracy, whole=whole)
        yield WHEN_IT_HOLDS
        yield from disagreement_lines(validation.disagreements, "the model")
        if validation.usage is not None:
            earlier = "" if validation.ran >= accuracy.rows else ", earlier runs included"
            yield f"further usage of the folds: {format_usage(validation.usage)}{earlier}"
    if validation.failed:
        problem = f"{amount(validation.failed, 'failed example')}, of which the estimate counts only unusable answers"
        remedy = "to ask again, add " + option("retry_failed", value=True)
        yield f"warning: {problem}; " + remedy + f"; the first error: {validation.first_error}"


def disagreement_lines(disagreements: tuple[Disagreement, ...], model: str) -> Iterator[str]:
    """Yield the lines that name the examples which may be mislabelled."""
    if not disagreements:
        return
    if disagreements[0].margin is None:
        yield f"the first examples with which {model} disagrees, which may be mislabelled:"
    else:
        yield f"the examples with which {model} disagrees most surely, which may be mislabelled:"
    for wrong in disagreements:
        margin = "" if wrong.margin is None else f", margin {wrong.margin:g}"
        labels = f"labelled {wrong.label or 'nothing'}, got {wrong.answer or 'nothing'}{margin}"
        yield f"  row {wrong.row}: {shortened(wrong.prompt)} ({labels})"


def ungraded_lines(request: BatchRequest, accuracy: Accuracy | None) -> Iterator[str]:
    """Yield the line that names the option, for a run with examples that has graded nothing."""
    if request.examples is not None and request.folds is None and accuracy is None:
        yield "to estimate how many labels are right from the examples themselves, add " + option("folds", 5)
