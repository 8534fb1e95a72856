"""Whether what the steps of a definition call is there, and takes their arguments."""

from collections.abc import Callable
from functools import cache

from wsaios.kernel.errors import CallerError, InvalidInput
from wsaios.kernel.signature import HandlerSignature, check_names
from wsaios.planning.workflow.definition import Definition, handler_of
from wsaios.planning.workflow.finding import Finding, Findings, Path

Find = Callable[[str], HandlerSignature | None]
"""The handler of a name; None: nobody can tell. Raises a `CallerError` where there is none."""


def check_callees(definition: Definition, find: Find, findings: Findings) -> None:
    """Add to `findings` each call that could not be made; each name is looked for once."""

    @cache
    def found(name: str) -> HandlerSignature | CallerError | None:
        try:
            return find(name) if name else None
        except CallerError as error:
            return error

    for number, step in enumerate(definition.steps):
        for place, name in enumerate((handler_of(step), *step.then)):
            callee = found(name)
            if isinstance(callee, CallerError):
                at: Path = ("then", place - 1) if place else ("model" if step.model else "handler",)
                findings.append(Finding(("steps", number, *at), "unknown-handler", f"step {step.id!r}: {callee}", name))
            elif callee is not None and not place and step.http is None:
                try:
                    check_names(step.args, callee)
                except InvalidInput as error:
                    message = f"step {step.id!r}: {error.reason}"
                    findings.append(Finding(("steps", number, "args"), "type", message, name))
