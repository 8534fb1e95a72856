"""Turn the answers of a comparison into its result, and into the table that has them side by side."""

from itertools import combinations
from typing import Any

from msgspec.structs import replace

from wsaios.sdk.batch.results.error_counts import one_line
from wsaios.sdk.compare.report import Comparison
from wsaios.sdk.compare.result import Agreement, CandidateResult
from wsaios.sdk.compare.rounds import Answers, Rounds
from wsaios.tables.output.layout import INPUT_PREFIX, free_names


def result_of(rounds: Rounds) -> Comparison:
    """Return what the finished rounds show."""
    decision, names = rounds.decision, [each.name for each in rounds.candidates]
    found = [_candidate(rounds, at) for at in range(len(names))]
    agreement = []
    for (first, one), (second, other) in combinations(zip(names, rounds.answers, strict=True), 2):
        rows = one.values.keys() & other.values.keys()
        agreement.append(Agreement(first, second, len(rows), sum(_agree(one, other, row) for row in rows) / len(rows)))
    ended_by = "rows" if rounds.done == (len(rounds.expected) or rounds.input_rows) else "sample"
    result = Comparison(
        candidates=found,
        tolerance=rounds.options.tolerance,
        confidence=rounds.options.confidence,
        agreement=agreement,
        rows=rounds.done,
        input_rows=rounds.input_rows,
        ended_by="max_cost" if rounds.reached_cap else ended_by,
        usage=rounds.spent.view(),
    )
    if not rounds.expected:
        return result
    leader, chosen = decision.leader, decision.recommended
    result = replace(result, leader=found[leader], supported_tolerance=decision.supported_tolerance(leader))
    if chosen is None:
        return replace(result, more_rows=decision.rows_needed(leader))
    cheaper = [names[at] for at in decision.cheaper_than(chosen)]
    ended_by = result.ended_by if cheaper else "decision"
    return replace(result, recommended=found[chosen], undecided=cheaper, ended_by=ended_by)


def side_by_side(rounds: Rounds) -> tuple[list[str], list[dict[str, Any]]]:
    """Return the columns and the rows. Rows on which candidates disagree come first, and then those that all missed."""
    names, expected = [each.name for each in rounds.candidates], ["expected"] if rounds.expected else []
    errors = [f"{name} error" for name, each in zip(names, rounds.answers, strict=True) if each.errors]
    own = ["row", "agree", *expected, *names, *errors]
    inputs = free_names(dict.fromkeys(name for row in rounds.inputs.values() for name in row), own, INPUT_PREFIX)
    lines = {}
    for row in rounds.order[: rounds.done]:
        asked = {name: each for name, each in zip(names, rounds.answers, strict=True) if row in each.values}
        agree = all(_agree(one, other, row) for one, other in combinations(asked.values(), 2))
        line = {"row": row, "agree": agree, "expected": rounds.expected.get(row)}
        line |= {inputs[name]: value for name, value in rounds.inputs[row].items()}
        for name, each in asked.items():
            line |= {name: each.values[row], f"{name} error": each.errors.get(row)}
        lines[agree, all(each.correct.get(row) for each in asked.values()), row] = line
    return ["row", *inputs.values(), *own[1:]], [lines[place] for place in sorted(lines)]


def _agree(one: Answers, other: Answers, row: int) -> bool:
    has_answers = row not in one.errors and row not in other.errors
    return has_answers and one.grader.is_same(one.values[row], other.values[row])


def _candidate(rounds: Rounds, at: int) -> CandidateResult:
    candidate, answers = rounds.candidates[at], rounds.answers[at]
    return CandidateResult(
        name=candidate.name,
        model=candidate.options["model"],
        prompt=candidate.call.request.prompt,
        options=candidate.options,
        rows=len(answers.values),
        failed=len(answers.errors),
        first_error=next(map(one_line, answers.errors.values()), None),
        accuracy=answers.score.accuracy(None),
        projected_cost=answers.cost,
        dropped=at not in rounds.decision.remaining,
    )
