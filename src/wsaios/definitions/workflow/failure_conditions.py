"""Find the steps whose `when` holds only after a failure that ends the run."""

from collections.abc import Iterator, Mapping
from itertools import product
from typing import Final

from wsaios.definitions.workflow.definition import Step
from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.definitions.workflow.prepared import reads
from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import ExpressionFailed
from wsaios.kernel.expression import Expression, Expressions

_MAX_OPEN_STEPS: Final = 5
"""Every combination of outcomes is tried, so a condition may read only this many steps that have several."""
_FAILED: Final[JsonValue] = {"state": "failed", "result": {"exit_code": 1}, "error": "an error"}
"""What the author of a condition may expect of a failed step."""


def unreachable_steps(plan: WorkflowPlan, language: Expressions) -> Iterator[tuple[str, list[str]]]:
    """Yield the id of each such step, with the ids of the steps for whose failure it waits."""
    for step in plan.steps:
        # `has` would take a value that is not known yet for one that is absent.
        if not step.when or "has(" in step.when:
            continue
        condition = language.compile(step.when)
        read = [plan.steps[plan.index[name]] for name in sorted(reads([condition]))]
        outcomes = {other.id: _outcomes(other) for other in read}
        if sum(len(possible) > 1 for possible in outcomes.values()) > _MAX_OPEN_STEPS or _may_hold(condition, outcomes):
            continue
        failures = {other.id: [_FAILED] for other in read if other.on_failure == "fail"}
        if awaited := [name for name in failures if _may_hold(condition, outcomes | {name: [_FAILED]})]:
            yield step.id, awaited
        elif _may_hold(condition, outcomes | failures):
            yield step.id, list(failures)


def _outcomes(step: Step) -> list[JsonValue]:
    """Return what later steps can see of a step, as far as that is known before the run."""
    succeeded: dict[str, JsonValue] = {"state": "succeeded", "error": None}
    if step.command and not (step.foreach or step.then):
        succeeded["result"] = {"exit_code": 0}
    outcomes: list[JsonValue] = [succeeded]
    if step.when or (step.model is not None and step.depends_on):
        outcomes.append({"state": "skipped", "error": None})
    if step.on_failure != "fail":
        outcomes.append({"state": "failed"})
    return outcomes


def _may_hold(condition: Expression, outcomes: Mapping[str, list[JsonValue]]) -> bool:
    """Return whether a condition is true for any combination of outcomes, or depends on other values."""
    contexts = ({"steps": dict(zip(outcomes, chosen, strict=True))} for chosen in product(*outcomes.values()))
    try:
        return any(map(condition.evaluate, contexts))
    except ExpressionFailed:
        return True
