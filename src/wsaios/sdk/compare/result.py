"""The result of a comparison, and its description in words."""

from collections.abc import Iterator
from typing import Any, Final

import msgspec

from wsaios.batches.folds.report import WHEN_IT_HOLDS, Disagreement, disagreement_lines
from wsaios.batches.trial.method import Method
from wsaios.batches.trial.report import SHOWN_LABELS, aligned, margin_lines, recall_text
from wsaios.kernel.costs.usage import Usage, format_cost, format_usage
from wsaios.kernel.message import option
from wsaios.kernel.reports.trial_views import Accuracy, LabelRecall
from wsaios.kernel.reports.views import amount

_SHOWN_MISSES: Final = 3


class CandidateResult(msgspec.Struct, frozen=True, kw_only=True):
    """How one model did with one prompt.

    Attributes:
        options: The options of `map` that run this candidate on all rows, and reuse its answers.
        rows, failed: The rows that it was asked, and those of them without an answer.
        accuracy: The `share` of right answers, its 95% interval from `low` to `high`, the `confusions`, and the figures
            of its `labels`. They describe the random rows.
        recalls: The recall of each label, which also counts the rows that were chosen for their labels.
        method: What it was asked, when, and which versions of the model answered.
        projected_cost: What the whole input would cost; None if that is unknown.
        dropped: Whether it was shown to be worse than another.
        not_in_source: Its rows with a value that does not occur in their text; None without `verbatim`.
        checked_rows, unchecked_rows: The answers that `verbatim` checked, and those whose rows have only an attachment.
        disagreements: With `folds`, up to five examples to which it gave another label, the surest first.
    """

    name: str
    model: str
    prompt: str | None
    options: dict[str, Any]
    rows: int
    failed: int
    first_error: str | None
    accuracy: Accuracy | None
    recalls: list[LabelRecall]
    method: Method
    projected_cost: float | None
    dropped: bool
    not_in_source: int | None = None
    checked_rows: int = 0
    unchecked_rows: int = 0
    disagreements: tuple[Disagreement, ...] = ()


class MissedLabel(msgspec.Struct, frozen=True):
    """A label that a candidate `found` in fewer of its `rows` than a `better` one did, by a paired test."""

    candidate: str
    label: str
    rows: int
    found: int
    better: str
    found_by_better: int


class Agreement(msgspec.Struct, frozen=True):
    """The `share` of their common `rows` on which two candidates gave the same answer.

    If the answers have several fields, `share` compares all of them, and `fields` has the share for each.
    """

    first: str
    second: str
    rows: int
    share: float
    fields: dict[str, float] = {}

    def __hash__(self) -> int:
        """Leave out `fields`, since a dict has no hash."""
        return hash((self.first, self.second, self.rows, self.share))


class ComparisonResult(msgspec.Struct, frozen=True, kw_only=True):
    """What `compare` found. Printing it gives a summary.

    Attributes:
        recommended: The cheapest candidate that is shown to be within `tolerance` of the best and misses no label,
            or None.
        leader: The most accurate candidate; None without expected answers.
        supported_tolerance: The tolerance that the rows support for the leader.
        more_rows: About how many more rows a recommendation needs; None if there is one, or none is in sight.
        undecided: The names of cheaper candidates than the recommended one, which may also be good enough.
        missed_labels: The labels that rule a candidate out.
        rare_labels: The labels with too few compared rows to tell, with the number of those rows.
        rows, input_rows: The random rows that were compared, and the rows of the whole input.
        label_rows: The further rows that were chosen for their labels.
        ended_by: ``decision``, ``max_cost``, ``sample``, or ``rows`` if no further row could be compared.
        usage: What the comparison's batches have used, including their earlier runs.
        by_field: Whether several fields were graded. They then take the place of the labels in `missed_labels`,
            `rare_labels` and each candidate's `recalls`, where a row counts as found if the field is right.
        folds: The number of folds, if the compared rows are the examples. The accuracies are then estimates.
    """

    candidates: list[CandidateResult]
    recommended: CandidateResult | None = None
    leader: CandidateResult | None = None
    tolerance: float
    confidence: float
    supported_tolerance: float | None = None
    more_rows: int | None = None
    undecided: list[str] = []
    missed_labels: list[MissedLabel] = []
    rare_labels: dict[str, int] = {}
    label_rows: int = 0
    agreement: list[Agreement]
    rows: int
    input_rows: int
    ended_by: str
    usage: Usage
    by_field: bool = False
    folds: int | None = None

    def table(self) -> list[list[str]]:
        """Return a header, and the cells of each candidate."""
        accuracy = "accuracy" if self.folds is None else "estimated accuracy"
        graded = [] if self.leader is None else [accuracy, "95% interval"]
        lines = [["candidate", "rows", *graded, f"cost of {amount(self.input_rows, 'row')}", ""]]
        for candidate in self.candidates:
            score = candidate.accuracy
            cells = [] if score is None else [f"{score.share:.1%}", f"{score.low:.1%} to {score.high:.1%}"]
            cost = "unknown" if candidate.projected_cost is None else format_cost(candidate.projected_cost)
            state = "dropped" if candidate.dropped else ""
            if candidate is self.recommended:
                state = "recommended"
            lines.append([candidate.name, f"{candidate.rows:,}", *cells, cost, state])
        return lines

    def recall_table(self) -> list[list[str]]:
        """Return a header, and each candidate's recall of each label, the worst first. It is empty without labels."""
        labels = sorted(
            zip(*(candidate.recalls for candidate in self.candidates), strict=True),
            key=lambda recalls: min(1 if label.recall is None else label.recall for label in recalls),
        )
        header = [
            "accuracy of" if self.by_field else "recall of",
            "rows",
            *(candidate.name for candidate in self.candidates),
        ]
        lines = [
            [recalls[0].label[:60], f"{max(label.rows for label in recalls):,}", *map(recall_text, recalls)]
            for recalls in labels
        ]
        return [header, *lines] if lines else []

    def findings(self) -> Iterator[str]:
        """Yield the sentences that follow the table."""
        for place, prompt in enumerate(prompts := dict.fromkeys(candidate.prompt for candidate in self.candidates), 1):
            if len(prompts) > 1:
                yield f"prompt {place}: {' '.join(str(prompt).split()):.100}"
        for candidate in self.candidates:
            yield from _row_problems(candidate)
            if candidate.accuracy is not None:
                yield from margin_lines(candidate.accuracy, f"{candidate.name}: accuracy")
        if any(candidate.failed for candidate in self.candidates):
            retry = option("retry_failed", value=True)
            yield "failed rows count as wrong; if the provider was at fault, ask them again with " + retry
        if self.usage.tokens:
            yield f"usage: {format_usage(self.usage)}"
        if self.ended_by == "max_cost":
            yield "the comparison reached " + option("max_cost") + "; raise it to continue"
        if self.leader is None:
            for pair in self.agreement:
                yield from _agreement_lines(pair)
            or_folds = " or " + option("folds", 5) if self.candidates[0].method.examples else ""
            yield "agreement does not say who is right; for a recommendation, add " + option("expect") + or_folds
        else:
            yield from self._verdict(self.leader)

    def _verdict(self, leader: CandidateResult) -> Iterator[str]:
        if self.folds is None:
            yield f"the accuracies describe the rows that have an expected answer, of which {self.rows:,} were compared"
        else:
            yield from disagreement_lines(leader.disagreements, leader.name)
            yield f"the accuracies are estimated on {self.rows:,} examples, by cross-validation in {self.folds} folds"
            yield WHEN_IT_HOLDS
        yield from self._label_findings()
        if any(candidate.projected_cost is None for candidate in self.candidates):
            yield "a candidate whose cost is unknown counts as the most expensive; to set prices, add " + option(
                "price"
            )
        sure = f"of the best, with {100 * self.confidence:g}% confidence"
        if self.recommended is not None:
            yield f"recommended: {self.recommended.name}; it is within {100 * self.tolerance:g} points {sure}"
            for name in self.undecided:
                yield f"{name} costs less, but these rows do not show whether it is good enough"
            return
        if (self.supported_tolerance or 0) <= self.tolerance:
            is_missing = any(miss.candidate == leader.name for miss in self.missed_labels)
            problem = "is worse on a field" if self.by_field else "misses a label"
            if not is_missing:
                problem = f"has not been checked on each {self._part}"
            yield f"no recommendation: {leader.name} is the most accurate, but {problem}"
            return
        yield f"no recommendation: these rows do not show that any candidate is within {100 * self.tolerance:g} points"
        supported = self.supported_tolerance or 0
        yield f"the leader is {leader.name}; it is within {100 * supported:.1f} points {sure}"
        if self.more_rows is not None:
            label_more = "give more rows an expected answer" if self.folds is None else "add examples"
            how = label_more if self.ended_by == "rows" else "raise " + option(self.ended_by)
            yield f"about {self.more_rows:,} more rows would be needed; " + how

    @property
    def _part(self) -> str:
        return "field" if self.by_field else "label"

    def _label_findings(self) -> Iterator[str]:
        if self.label_rows:
            figures = "fields' accuracies" if self.by_field else "recalls"
            yield f"the {figures} also count {amount(self.label_rows, 'further row')}, chosen by {self._part}"
        fault, verb = ("is worse on the field", "was right in") if self.by_field else ("misses the label", "found")
        for candidate in self.candidates:
            for miss in [miss for miss in self.missed_labels if miss.candidate == candidate.name][:_SHOWN_MISSES]:
                counts = f"it {verb} {miss.found:,} of {miss.rows:,} rows, and {miss.better} {miss.found_by_better:,}"
                yield f"{miss.candidate} is ruled out, because it {fault} {miss.label}: {counts}"
        if rare := [f"{label} ({amount(rows, 'row')})" for label, rows in self.rare_labels.items()]:
            rest = [amount(len(rare) - SHOWN_LABELS, "other")] if rare[SHOWN_LABELS:] else []
            problem = "is worse on" if self.by_field else "misses"
            yield f"too few rows to tell whether a candidate {problem}: " + ", ".join(rare[:SHOWN_LABELS] + rest)

    def table_lines(self) -> list[str]:
        """Return the table, and the start of that of the labels, as aligned text."""
        recalls = aligned(self.recall_table()[: SHOWN_LABELS + 1])
        return [*aligned(self.table()), *([""] if recalls else []), *recalls]

    def __str__(self) -> str:
        return "\n".join((*self.table_lines(), *self.findings()))


def _agreement_lines(pair: Agreement) -> Iterator[str]:
    yield f"{pair.first} and {pair.second} agree on {pair.share:.1%} of {amount(pair.rows, 'row')}"
    if pair.fields:
        yield "by field: " + ", ".join(f"{name} {share:.1%}" for name, share in pair.fields.items())


def _row_problems(candidate: CandidateResult) -> Iterator[str]:
    """Yield the sentences on a candidate's failed rows, and on the check of its values against the source."""
    if candidate.failed:
        failed = amount(candidate.failed, "row")
        yield f"{candidate.name}: {failed} failed; the first error: {candidate.first_error}"
    if candidate.not_in_source is not None:
        flagged = f"{candidate.not_in_source:,} of {amount(candidate.checked_rows, 'row')}"
        yield f"{candidate.name}: {flagged} with a value that is not in the source"
    if candidate.unchecked_rows:
        unchecked = amount(candidate.unchecked_rows, "row")
        yield f"{candidate.name}: {unchecked} with an attachment but no text could not be checked"
