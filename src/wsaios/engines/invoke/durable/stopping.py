"""Decide which steps a stopped call may still begin, and report what became of its clean-up."""

import asyncio
import sys
from collections.abc import Iterator
from contextlib import suppress
from typing import Any
from weakref import WeakSet

from wsaios.engines.invoke.durable.call_status import CallStatus
from wsaios.engines.invoke.durable.chains import current_chain, moment
from wsaios.engines.invoke.durable.errors import causes, origins
from wsaios.engines.invoke.durable.names import ENCLOSING
from wsaios.engines.invoke.durable.order import let_others_react
from wsaios.kernel.functions.clean_ups import CleanUpReport
from wsaios.kernel.functions.durable import StepKind
from wsaios.scheduler.requests import LoadSteps


class Stopping:
    """Follows one call from the moment at which it is cancelled, suspended or paused, or times out.

    A *clean-up* is the steps that the function begins because it was stopped. They run only if its task is cancelled.

    A regular function can only learn of the stop from a step, and its *next step* may be in a ``finally`` block. So
    that one runs too, but doesn't count as a clean-up.
    """

    def __init__(self, status: CallStatus) -> None:
        self._status = status
        self._ran_normally_at = 0
        self._was_interrupted = False
        self._was_cancelled = False
        self._has_read_cancelled = False
        self._has_skipped_clean_up = False
        self._may_have_cut_finally = False
        self._has_gone_on = False
        """The function has caught the stop, and what it did afterwards may have been a clean-up that couldn't run."""
        self._tasks_with_steps: WeakSet[asyncio.Task[Any]] = WeakSet()
        self._next_step: set[str] = set()
        """The names of a regular function's next step and of the steps inside it."""
        self._clean_up_steps: set[str] = set()
        self._cut_by: list[BaseException] = []
        """The cancellations that have interrupted steps of the clean-up. The function may catch them, as timeouts."""
        self._cleaning_tasks: set[asyncio.Task[Any]] = set()
        self._branches: set[asyncio.Task[Any]] = set()
        """Those of `_cleaning_tasks` whose exceptions may never reach the function, as under a cancelled `gather`."""
        self._has_failed_branch = False

    def read_cancelled(self) -> bool:
        """Return `Context.cancelled`."""
        chain = 0 if _current_task() is None else current_chain()[-1]
        if self._status.is_suspended:
            self._has_skipped_clean_up |= self._is_handling_stop(chain)
            self._has_gone_on |= self._has_caught_stop()
        elif self._status.runs_normally:
            self._ran_normally_at = moment()
        is_cancelled = self._status.cancelled
        self._has_read_cancelled |= is_cancelled
        return is_cancelled

    def admit(self, name: str, kind: StepKind, chain: int, *, is_replaying: bool) -> None:
        """Raise `CancelledError` unless a step may begin. `chain` is the number of its asyncio task.

        A regular function that `is_replaying` gets no next step, because it has been further before.
        """
        status = self._status
        if status.restarting or (status.finishing and ENCLOSING.get() is None):
            raise asyncio.CancelledError
        if status.is_suspended:
            self._has_skipped_clean_up |= self._is_handling_stop(chain)
            self._has_gone_on |= self._has_caught_stop()
            raise asyncio.CancelledError
        if status.runs_normally:
            self._ran_normally_at = moment()
            self._note_task()
            return
        enclosing = ENCLOSING.get()
        outer = "" if enclosing is None else enclosing.name
        if outer not in self._next_step and (outer in self._clean_up_steps or self._is_clean_up(kind, chain)):
            self._begin_clean_up_step(name)
            return
        if status.root is not None or kind != "step" or is_replaying:
            self._has_gone_on |= self._has_caught_stop()
            raise asyncio.CancelledError
        if self._next_step and outer not in self._next_step:
            self._may_have_cut_finally |= not self._is_aware()
            self._has_gone_on |= self._has_caught_stop()
            raise asyncio.CancelledError
        self._next_step.add(name)

    def is_clean_up_step(self, name: str) -> bool:
        """Return whether a step that has been admitted is part of the clean-up."""
        return name in self._clean_up_steps

    def note_cancellation(self) -> None:
        """Note that a coroutine gets its `CancelledError`."""
        self._was_cancelled = True

    def note_interrupted(self, name: str, cancellation: BaseException) -> None:
        """Note that a step raises `CancelledError` in the function."""
        self._was_interrupted |= self._status.is_stopped
        if name in self._clean_up_steps:
            self._cut_by.append(cancellation)

    async def reconnect(self, *, has_steps: bool) -> None:
        """Let a stopped call store steps again, if its task is cancelled. Otherwise raise `CancelledError`.

        After a timeout, a pause or a shutdown the function will start again, so nothing may be cleaned up.
        """
        connection = self._status.connect()
        if not has_steps or await connection.answer(LoadSteps(*self._status.ref, "", cancelled=True)) is None:
            self._has_skipped_clean_up |= bool(self._clean_up_steps)
            raise asyncio.CancelledError
        self._status.connection = connection
        self._status.cleaning_up = True

    async def finish_branches(self, *, has_returned: bool) -> None:
        """Wait for the asyncio tasks in which a stopped coroutine cleans up.

        A cancelled `gather` returns as soon as one of its tasks has ended, and drops the exceptions of the others.
        A function that has returned may leave tasks running on purpose, so only its cancelled branches count.
        """
        # A cancelled branch may await other things before it begins the first step of its clean-up.
        cancelled = {task for task in self._tasks_with_steps if task.cancelling() and not task.done()}
        self._branches |= cancelled
        self._cleaning_tasks |= cancelled
        tasks = self._branches if has_returned else self._cleaning_tasks
        awaited = {task for task in tasks if not task.done()}
        if self._status.cancelled:
            # A cancelled `TaskGroup` that raises its tasks' errors cancels the next await too.
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(0)
        if self._status.cancelled or self._status.active:
            await let_others_react()
        while running := {task for task in tasks if not task.done()} - {asyncio.current_task()}:
            awaited |= running
            await asyncio.wait(running)
        errors = (task.exception() for task in awaited | self._branches if task.done() and not task.cancelled())
        self._has_failed_branch = any(error is not None and self._is_failure(error) for error in errors)

    def report(self, error: BaseException | None, *, is_replaying: bool) -> CleanUpReport:
        """Return what became of the clean-up of a stopped call, which has raised `error` or else has returned."""
        if self._has_skipped_clean_up:
            return CleanUpReport.SKIPPED
        if self._has_failed_branch or (isinstance(error, Exception) and self._is_failure(error)):
            return CleanUpReport.FAILED
        has_lost_connection = self._status.cleaning_up and self._status.connection.over
        if has_lost_connection or error in self._cut_by:
            return CleanUpReport.CUT_SHORT
        if self._has_gone_on and self._status.is_suspended:
            # Its next step may just as well be an ordinary one, so the task must not fail.
            return CleanUpReport.UNKNOWN
        if self._has_gone_on or self._may_have_cut_finally or not self._is_aware():
            return CleanUpReport.UNAWARE
        return CleanUpReport.REPLAYING if is_replaying else CleanUpReport.FINISHED

    def is_own_stop(self, error: BaseException) -> bool:
        """Return whether an exception is only a cancelled function's way to stop, and so is no failure."""
        return self._status.cancelled and self._is_aware() and not self._is_failure(error)

    def _is_aware(self) -> bool:
        return self._status.root is not None or self._was_interrupted or self._has_read_cancelled

    def _note_task(self) -> None:
        root = self._status.root
        task = asyncio.current_task()
        if root is None or task is None or task is root:
            return
        if ENCLOSING.get() is None and task.get_loop() is root.get_loop():
            self._tasks_with_steps.add(task)

    def _is_handling_stop(self, chain: int) -> bool:
        return _is_handling_cancellation() or self._is_new(chain)

    def _has_caught_stop(self) -> bool:
        """Return whether the calling code knows of the stop. A function's other threads and tasks may not."""
        if not (self._was_interrupted or self._has_read_cancelled):
            return False
        if self._status.root is None:
            return self._status.is_on_own_thread()
        task = _current_task()
        return task is not None and task.cancelling() > 0

    def _is_new(self, chain: int) -> bool:
        """Return whether a coroutine's asyncio task has begun since it got its `CancelledError`.

        The tasks of `gather` and `shield` do not see the exception that their creator is handling.
        """
        knows_of_stop = self._was_cancelled or self._was_interrupted
        return self._status.root is not None and knows_of_stop and chain > self._ran_normally_at

    def _is_clean_up(self, kind: StepKind, chain: int) -> bool:
        if self._is_handling_stop(chain):
            return True
        follows_exception = kind == "step" and sys.exception() is not None
        return self._status.root is None and (self._has_read_cancelled or follows_exception)

    def _begin_clean_up_step(self, name: str) -> None:
        self._clean_up_steps.add(name)
        if ENCLOSING.get() is None and (task := asyncio.current_task()) is not None:
            self._cleaning_tasks.add(task)
            if task.cancelling() or any(isinstance(error, GeneratorExit) for error in _handled(sys.exception())):
                self._branches.add(task)

    def _is_failure(self, error: BaseException) -> bool:
        """Return whether an exception has broken the clean-up.

        That is so if it comes from one of its steps, or was raised while the `CancelledError` was being handled and
        doesn't replace that with ``raise ... from``.
        """
        if any(cause in self._cut_by for cause in causes(error)):
            return True
        if any(not self._clean_up_steps.isdisjoint(origin.steps) for origin in origins(error, self._status.task)):
            return True
        if isinstance(error, BaseExceptionGroup):
            return any(map(self._is_failure, error.exceptions))
        original = error.__cause__ if error.__suppress_context__ else error
        earlier_errors = _handled(None if original is None else original.__context__)
        return self._status.cancelled and any(isinstance(earlier, asyncio.CancelledError) for earlier in earlier_errors)


def _current_task() -> asyncio.Task[Any] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return None


def _is_handling_cancellation() -> bool:
    """Return whether the calling code runs because of a `CancelledError`, as in an ``except`` or ``finally`` block.

    A generator that is being closed doesn't see the reason for that, so it counts too.
    """
    return any(isinstance(error, asyncio.CancelledError | GeneratorExit) for error in _handled(sys.exception()))


def _handled(error: BaseException | None) -> Iterator[BaseException]:
    """Yield an exception, and then those that were being handled when it or a member of its group was raised."""
    seen = set()
    left = [error]
    while left:
        current = left.pop()
        if current is not None and id(current) not in seen:
            seen.add(id(current))
            yield current
            left.append(current.__context__)
            left += current.exceptions if isinstance(current, BaseExceptionGroup) else ()
