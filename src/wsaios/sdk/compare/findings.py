"""Turn the answers of a comparison into its result, and into the table that has them side by side."""

from itertools import combinations
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from wsaios.batches.results.error_counts import one_line
from wsaios.batches.results.verbatim import NOT_IN_SOURCE
from wsaios.batches.trial.figures import share_of
from wsaios.batches.trial.scores import RowScore
from wsaios.kernel.reports.trial_views import LabelRecall
from wsaios.sdk.compare.label_checks import ENOUGH_ROWS
from wsaios.sdk.compare.report import Comparison
from wsaios.sdk.compare.result import Agreement, CandidateResult, MissedLabel
from wsaios.sdk.compare.rounds import Rounds
from wsaios.tables.output.formats import writer_for
from wsaios.tables.output.layout import INPUT_PREFIX, free_names
from wsaios.tables.output.table import joined_labels


def result_of(rounds: Rounds) -> Comparison:
    """Return what the finished rounds show."""
    schedule = rounds.schedule
    decision = rounds.schedule.decision
    names = [candidate.name for candidate in rounds.candidates]
    candidates = [_candidate(rounds, at) for at in range(len(names))]
    agreement = []
    for (first, one), (second, other) in combinations(zip(names, rounds.answers, strict=True), 2):
        rows = one.results.keys() & other.results.keys()
        agreeing = sum(one.agrees(other, row) for row in rows)
        agreement.append(Agreement(first, second, len(rows), agreeing / len(rows), one.agreement_by_field(other, rows)))
    ended_by = "rows" if schedule.done == (len(rounds.expected) or rounds.input_rows) else "sample"
    result = Comparison(
        candidates=candidates,
        tolerance=rounds.options.tolerance,
        confidence=rounds.options.confidence,
        agreement=agreement,
        rows=schedule.done,
        label_rows=len(schedule.asked) - schedule.done,
        input_rows=rounds.input_rows,
        ended_by="max_cost" if rounds.reached_cap else ended_by,
        usage=rounds.spent.view(),
        by_field=rounds.answers[0].by_field,
        folds=rounds.request.folds,
    )
    if not rounds.expected:
        return result
    leader = decision.leader
    chosen = decision.recommended if schedule.has_checked_labels else None
    result = replace(result, leader=candidates[leader], supported_tolerance=decision.supported_tolerance(leader))
    result = replace(result, missed_labels=_missed_labels(rounds, chosen), rare_labels=_rare_labels(rounds, leader))
    if chosen is None and decision.is_final and not rounds.reached_cap:
        return replace(result, ended_by="decision")
    if chosen is None:
        return replace(result, more_rows=None if leader in decision.passed else decision.rows_needed(leader))
    cheaper = [names[at] for at in decision.cheaper_than(chosen)]
    ended_by = result.ended_by if cheaper else "decision"
    return replace(result, recommended=candidates[chosen], undecided=cheaper, ended_by=ended_by)


def _missed_labels(rounds: Rounds, chosen: int | None) -> list[MissedLabel]:
    names = [candidate.name for candidate in rounds.candidates]
    schedule = rounds.schedule
    others = [at for at in range(len(names)) if at != chosen]
    return [
        MissedLabel(names[miss.candidate], miss.label, miss.rows, miss.found, names[miss.better], miss.found_by_better)
        for miss in schedule.labels.misses(others, schedule.decision.accurate)
    ]


def _rare_labels(rounds: Rounds, leader: int) -> dict[str, int]:
    hits = rounds.schedule.labels.found[leader]
    rows = {label: len(hits.get(label, ())) for label in rounds.answers[leader].categories}
    return {label: rows[label] for label in sorted(rows, key=rows.__getitem__) if rows[label] < ENOUGH_ROWS}


def side_by_side(rounds: Rounds) -> tuple[list[str], list[dict[str, Any]]]:
    """Return the columns and the rows. Rows on which candidates disagree come first, and then those that all missed."""
    names = [candidate.name for candidate in rounds.candidates]
    first = rounds.answers[0]
    by_name = dict(zip(names, rounds.answers, strict=True))
    sides = ["expected", *names] if rounds.expected else names
    # The answers for one field stand next to each other.
    compared = [f"{side}{suffix}" for suffix in first.suffixes for side in sides]
    flags = [f"{name} {NOT_IN_SOURCE}" for name in names] if rounds.request.verbatim else []
    errors = [f"{name} error" for name, answers in by_name.items() if answers.errors]
    own = ["row", "agree", *compared, *flags, *errors]
    inputs = free_names(dict.fromkeys(name for row in rounds.inputs.values() for name in row), own, INPUT_PREFIX)
    lines = {}
    is_jsonl = writer_for(Path(rounds.options.out or "")) is None
    for row in rounds.schedule.asked:
        asked = {name: answers for name, answers in by_name.items() if row in answers.results}
        agree = all(one.agrees(other, row) for one, other in combinations(asked.values(), 2))
        line: dict[str, Any] = {"row": row, "agree": agree}
        line |= first.cells("expected", first.expected_values(rounds.expected.get(row, {})), as_json=is_jsonl)
        line |= {inputs[name]: value for name, value in rounds.inputs[row].items()}
        for name, answers in asked.items():
            line |= answers.cells(name, answers.values(row), as_json=is_jsonl)
            flagged = answers.not_in_source.get(row)
            line[f"{name} {NOT_IN_SOURCE}"] = flagged if is_jsonl or flagged is None else joined_labels(flagged)
            line[f"{name} error"] = answers.errors.get(row)
        lines[agree, all(grades.get(row, True) for grades in rounds.schedule.correct), row] = line
    return ["row", *inputs.values(), *own[1:]], [lines[place] for place in sorted(lines)]


def _candidate(rounds: Rounds, at: int) -> CandidateResult:
    candidate = rounds.candidates[at]
    answers = rounds.answers[at]
    score = RowScore(answers.graders)
    recalls = []
    for row in rounds.schedule.order[: len(rounds.schedule.decision.correct[at])]:
        score.add(
            rounds.expected[row], answers.results[row], failed=row in answers.errors, margin=answers.margins.get(row)
        )
    for label, hits in rounds.schedule.labels.found[at].items():
        recalls.append(LabelRecall(label, len(hits), sum(hits.values()), *share_of(sum(hits.values()), len(hits))))
    return CandidateResult(
        name=candidate.name,
        model=candidate.options["model"],
        prompt=candidate.call.request.prompt,
        options=candidate.options,
        rows=len(answers.results),
        not_in_source=len(answers.not_in_source) if rounds.request.verbatim else None,
        checked_rows=answers.checked_rows,
        unchecked_rows=answers.unchecked_rows,
        failed=len(answers.errors),
        first_error=next(map(one_line, answers.errors.values()), None),
        accuracy=score.accuracy(None),
        recalls=recalls,
        method=answers.method,
        projected_cost=answers.cost,
        dropped=at not in rounds.schedule.decision.remaining,
        disagreements=() if answers.cross_validation is None else answers.cross_validation.disagreements,
    )
