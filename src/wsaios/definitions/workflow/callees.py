"""Check that the handlers a definition calls exist and accept their steps' arguments."""

from collections.abc import Callable
from functools import cache

from wsaios.definitions.workflow.definition import Definition, Step, handlers_of
from wsaios.definitions.workflow.finding import Finding, Findings, Path
from wsaios.kernel.errors import CallerError, InvalidInput
from wsaios.kernel.signature import HandlerSignature, check_names

Find = Callable[[str], HandlerSignature | None]
"""Looks up a handler by name. Returns None if that cannot be determined, and raises `CallerError` if it is missing."""


def check_callees(definition: Definition, find: Find, findings: Findings) -> None:
    """Add a finding for each call that cannot be made. Each handler name is looked up once."""

    @cache
    def found(name: str) -> HandlerSignature | CallerError | None:
        try:
            return find(name) if name else None
        except CallerError as error:
            return error

    for number, step in enumerate(definition.steps):
        for position, name in enumerate(handlers_of(step)):
            callee = found(name)
            if isinstance(callee, CallerError):
                at: Path = ("then", position - 1) if position else ("model" if step.model else "handler",)
                at = ("cheap_model",) if position > len(step.then) else at
                findings.append(Finding(("steps", number, *at), "unknown-handler", f"step {step.id!r}: {callee}", name))
            elif callee is not None and not position and (step.handler or step.model) and _args_are_the_call(step):
                try:
                    check_names(step.args, callee)
                except InvalidInput as error:
                    message = f"step {step.id!r}: {error.reason}"
                    findings.append(Finding(("steps", number, "args"), "type", message, name))


def _args_are_the_call(step: Step) -> bool:
    """Return whether a step's `args` reach its handler as they are, and are not the columns of a batch's row."""
    options = step.batch_options
    return not options or (bool(step.args) and options.keys().isdisjoint({"prompt", "then_prompt", "id_column"}))
