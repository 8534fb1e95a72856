"""Find the model steps that ask about each row of a run's input files."""

from collections.abc import Collection, Iterable

from wsaios.definitions.workflow.definition import handler_of
from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.definitions.workflow.prepared import PreparedStep
from wsaios.kernel.expression import Expressions
from wsaios.kernel.tasks.task import MODEL


def file_steps(plan: WorkflowPlan, inputs: Collection[str], language: Expressions) -> list[str]:
    """Return the `foreach` model steps whose lists come from these inputs, directly or through other steps.

    Only data counts. A step that merely waits for another, or tests it in a condition, takes nothing from it.
    """
    derived: set[str] = set()

    def is_derived(paths: Iterable[tuple[str, ...]]) -> bool:
        names = {"input": inputs, "steps": derived}
        return any(root in names and (not keys or keys[0] in names[root]) for root, *keys in paths)

    over_rows = []
    for step in (plan.steps[index] for index in plan.order):
        sources = language.list_sources(step.foreach) if step.foreach else None
        if sources is not None and is_derived(sources.lists | sources.values):
            derived.add(step.id)
            if handler_of(step).startswith(MODEL):
                over_rows.append(step.id)
        elif is_derived(PreparedStep(step, language).argument_paths()):
            derived.add(step.id)
    return over_rows
