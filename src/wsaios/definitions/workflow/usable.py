"""Remove the invalid parts of a definition that fails the schema, so that the rest can still be checked."""

from collections.abc import Iterable
from typing import Any, Final

from wsaios.definitions.workflow.finding import Finding

# Substitutes for invalid fields, so that expressions that rely on them are not reported too.
_SUBSTITUTES: Final[dict[str, Any]] = {"foreach": "[]", "wait_for": {"event": "unknown"}}
_STEP: Final = 2


def usable(value: Any, findings: Iterable[Finding]) -> Any:
    """Return a copy of `value` without the fields named in `findings`, or None if nothing can be kept."""
    if not isinstance(value, dict) or not isinstance(value.get("steps"), list):
        return None
    left = {**value, "steps": [dict(step) if isinstance(step, dict) else {} for step in value["steps"]]}
    for finding in findings:
        if finding.path and finding.path[0] == "steps" and len(finding.path) > _STEP:
            _, number, field, *_ = finding.path
            left["steps"][number].pop(field, None)
            if field in _SUBSTITUTES:
                left["steps"][number][field] = _SUBSTITUTES[str(field)]
        elif len(finding.path) > 1 and finding.path[0] == "input" and isinstance(left.get("input"), dict):
            left["input"] = {**left["input"], finding.path[1]: {}}
        elif finding.path and finding.path[0] != "steps":
            left.pop(finding.path[0], None)
    left.setdefault("name", "unknown")
    for number, step in enumerate(left["steps"]):
        step.setdefault("id", f"step number {number + 1}")
    return left
