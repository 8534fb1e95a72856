"""Render a workflow's graph as a Mermaid flowchart."""

from collections.abc import Iterator
from typing import Final

from wsaios.definitions.workflow.definition import Step, work_of
from wsaios.definitions.workflow.plan import WorkflowPlan

MAX_STEPS: Final = 200
_ESCAPED: Final = {ord(char): f"#{ord(char)};" for char in '"#<>&`[]{}()|\\;'}


def mermaid(plan: WorkflowPlan, most: int = MAX_STEPS) -> Iterator[str]:
    """Yield the lines of a flowchart of the first `most` steps in topological order. One node counts the rest.

    A conditional step has a dashed border, a fan-out step has a double border, and a step that waits for an event is a
    hexagon.
    """
    shown = plan.order[:most]
    kept = set(shown)
    yield "flowchart TD"
    for number in shown:
        yield f"  s{number}{_box(plan.steps[number])}"
    for number in shown:
        for parent in plan.parents[number]:
            if parent in kept:
                yield f"  s{parent} --> s{number}"
    left = len(plan.order) - len(shown)
    if left:
        yield f'  left["… and {left:,} more step{"" if left == 1 else "s"}"]:::left'
        ends = [number for number in shown if any(child not in kept for child in plan.children[number])]
        yield from (f"  s{number} -.-> left" for number in ends)
        yield "  classDef left stroke-dasharray: 5 5"
    skipped = [f"s{number}" for number in shown if plan.steps[number].when]
    if skipped:
        yield "  classDef when stroke-dasharray: 5 5"
        yield f"  class {','.join(skipped)} when"


def _box(step: Step) -> str:
    first = f"{step.http.method} {step.http.url}" if step.http else work_of(step)
    work = " → ".join((first, *step.then))
    event = f"waits for {step.wait_for.event}" if step.wait_for is not None else ""
    lines = [step.id, *(line for line in (work, event) if line), *(["for each item"] if step.foreach else [])]
    text = "<br/>".join(line.translate(_ESCAPED) for line in lines)
    if step.foreach:
        return f'[["{text}"]]'
    return f'{{{{"{text}"}}}}' if step.wait_for is not None else f'["{text}"]'
