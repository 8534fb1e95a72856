"""Check that the handlers a definition calls exist and accept their steps' arguments."""

from collections.abc import Callable
from functools import cache

from wsaios.definitions.workflow.definition import Definition, Step, handlers_of
from wsaios.definitions.workflow.finding import Finding, Findings, Path
from wsaios.kernel.errors import CallerError, InvalidInput
from wsaios.kernel.tasks.signature import HandlerSignature, check_names

Find = Callable[[str], HandlerSignature | None]
"""Looks up a handler by name. Returns None if that cannot be determined, and raises `CallerError` if it is missing."""


def check_callees(definition: Definition, find: Find, findings: Findings) -> None:
    """Add a finding for each call that cannot be made. Each handler name is looked up once."""

    @cache
    def look_up(name: str) -> HandlerSignature | CallerError | None:
        try:
            return find(name) if name else None
        except CallerError as error:
            return error

    for number, step in enumerate(definition.steps):
        for position, name in enumerate(handlers_of(step)):
            callee = look_up(name)
            if isinstance(callee, CallerError):
                path = ("steps", number, *_field_naming(step, position))
                findings.append(Finding(path, "unknown-handler", f"step {step.id!r}: {callee}", name))
            elif callee is not None and position == 0 and (mismatch := _args_mismatch(step, callee)):
                findings.append(Finding(("steps", number, "args"), "type", f"step {step.id!r}: {mismatch}", name))


def _field_naming(step: Step, position: int) -> Path:
    """Return the path, within a step, of the field that names the handler at `position` in `handlers_of(step)`."""
    if position == 0:
        return ("model",) if step.model else ("handler",)
    if position <= len(step.then):
        return ("then", position - 1)
    return ("cheap_model",)


def _args_mismatch(step: Step, callee: HandlerSignature) -> str | None:
    """Return why a step's own handler does not accept the names in its `args`, or None if it does."""
    if not (step.handler or step.model) or not _args_are_the_call(step):
        return None
    try:
        check_names(step.args, callee)
    except InvalidInput as error:
        return error.reason
    return None


def _args_are_the_call(step: Step) -> bool:
    """Return whether a step's `args` reach its handler as they are, and are not the columns of a batch's row."""
    options = step.batch_options
    return not (options and step.foreach) or (
        bool(step.args) and options.keys().isdisjoint({"prompt", "then_prompt", "id_column"})
    )
