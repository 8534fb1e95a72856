"""Fail a function whose steps no longer match their names, before it repeats a call or skips one."""

from collections.abc import Container

from wsaios.engines.invoke.durable.names import StepNames
from wsaios.engines.invoke.durable.step_errors import StepErrors
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.functions.durable import StepRecord


def changed_loop(step: str, problem: str) -> InvalidInput:
    """Return the error for a step of a loop that differs from an earlier start, with the ways to continue."""
    reason = (
        f"the step {step!r} {problem}. Get the items and other changing values in a step, but pass a token or another "
        "secret as a pydantic SecretStr, which is neither stored nor compared. To continue this task, pass the earlier "
        f"arguments and replay it, or replay it from the step {step!r}, which runs that step and the later ones again"
    )
    return InvalidInput("name", reason)


class RepeatedSteps:
    """Checks the steps of one call. A name that is used once identifies its step, whose arguments may then change.

    Attributes:
        failure: The first error that was raised. It fails the task even if the function catches it, as a loop does
            that goes on after an item has failed.
    """

    def __init__(self, names: StepNames, errors: StepErrors) -> None:
        self.failure: Exception | None = None
        self._names = names
        self._errors = errors
        self._changed: set[str] = set()
        """The steps whose arguments have changed, and whose names have not repeated so far."""

    def check_reached(self, name: str) -> None:
        """Raise a final error if a step repeats the name of one whose arguments have changed."""
        if self._changed and (first := self._names.first_of(name)) in self._changed:
            raise self._fail(first)

    def check_outcome(self, step: StepRecord, fingerprint: str, earlier: Container[str]) -> None:
        """Raise a final error if a step's name repeats, and it was stored for other arguments.

        `earlier` has the names of the stored steps. A step without a fingerprint is not compared.
        """
        if not (fingerprint and step.fingerprint) or fingerprint == step.fingerprint:
            return
        if self._names.first_of(step.name) != step.name or f"{step.name}#2" in earlier:
            raise self._fail(step.name)
        self._changed.add(step.name)

    def renamed(self, name: str, stored_name: str) -> Exception:
        """Return the final error for a step that would make the call which is stored under another name."""
        reason = (
            f"the step {name!r} would repeat the step {stored_name!r}, which has already run the same function with "
            "the same arguments. Give a step the same name at every start, without a date or a position in a list "
            "that can change. If the calls are for different items, pass the item as an argument. To continue this "
            f"task, restore the name and replay it, or replay it from the step {stored_name!r}, which runs that step "
            "and the later ones again"
        )
        return self._kept(InvalidInput("name", reason))

    def _fail(self, name: str) -> Exception:
        problem = (
            "shares its name with others, and had other arguments before the function started again, so the items of "
            "its loop may have moved"
        )
        return self._kept(changed_loop(name, problem))

    def _kept(self, cause: InvalidInput) -> Exception:
        error = self._errors.final(cause, "")
        self.failure = self.failure or error
        return error
