"""Prepare the exceptions that steps raise, so that a retry or a replay knows which steps to run again."""

from collections.abc import Callable
from typing import Any

from wsaios.engines.invoke.durable.call_status import CallStatus
from wsaios.engines.invoke.durable.errors import Origin, from_step
from wsaios.engines.invoke.durable.raised import RaisedErrors
from wsaios.engines.invoke.durable.running import RunningSteps
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.functions.durable import StepKind, StepRecord


class StepErrors:
    """Attaches an `Origin` to each exception that one call's steps raise in the function."""

    def __init__(self, status: CallStatus, raised: RaisedErrors, running: RunningSteps) -> None:
        self._status = status
        self._raised = raised
        self._running = running

    def final(self, error: Exception, name: str) -> Exception:
        """Mark an error that fails the task at once if it is not caught. A replay then runs the step `name` again."""
        origin = self.origin(name, final=True) if name else Origin(self._status.task, (), final=True)
        return self.raising(from_step(error, origin), name)

    def raising(self, error: Exception, step: str = "") -> Exception:
        """Note that the function is about to get `error`, and return it. `step` is the failed step, if any."""
        self._raised.add(error, step)
        self._running.step_failed()
        return error

    def returning(self, results: list[Any]) -> list[Any]:
        """Note the exceptions among the results that the function is about to get, and return those results."""
        self._raised.add_returned([result for result in results if isinstance(result, Exception)])
        return results

    def origin(self, name: str, *, final: bool) -> Origin:
        """Return the origin of a step's exception, which includes the steps that run beside it.

        `gather` raises only its first exception, so the function has not caught the others either. Children are left
        out unless the error is `final`: they have had their own attempts, and only a replay may give them more.
        """
        beside = [active_name for active_name, kind in self._status.active.items() if final or kind == "step"]
        return Origin(self._status.task, self._raised.failing([name, *beside]), final)

    def converted(self, name: str, source: str, convert: Callable[[], Any]) -> Any:
        """Return `convert()`. If that fails, raise a final error that names `source`, where the type was given."""
        try:
            return convert()
        except Exception as error:  # a user's validator may raise anything
            reason = f"the result of the step {name!r} does not fit: {error}. To get another, replay from that step"
            raise self.final(InvalidInput(source, reason), "") from error

    def check_kind(self, step: StepRecord, kind: StepKind) -> None:
        """Raise a final error if a step was stored as another kind than the function now asks for."""
        if step.kind != kind:
            reason = f"{step.name!r} is stored as a {step.kind}, and is now a {kind}; give the new step another name"
            raise self.final(InvalidInput("name", reason), "")
