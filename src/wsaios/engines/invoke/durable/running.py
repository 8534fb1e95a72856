"""The steps whose functions are running. Each has an asyncio task, so that it can outlast the code that awaits it."""

import asyncio
from collections.abc import Callable, Collection, Coroutine
from functools import partial
from typing import Any, Final

from wsaios.engines.invoke.durable.order import let_others_react
from wsaios.engines.invoke.durable.step_functions import StepCall
from wsaios.kernel.functions.durable import UNDO_GRACE_S, StepRecord
from wsaios.system.shielding import shielded

Outcome = StepRecord | BaseException
_CHECK_S: Final = 0.1
_STOP_CHECK_S: Final = 0.01


class RunningSteps:
    """Lets steps finish and be stored when the attempt fails beside them.

    A `TaskGroup` cancels its other tasks when one fails, and a thread cannot be cancelled at all. Such a step is left
    running until it is known whether the function fails or continues without it.

    Cancelling a request doesn't stop the server that has got it. So a step that `precedes_undo` is left running too,
    for up to `UNDO_GRACE_S`.

    Attributes:
        tasks: The task of each running step, by name.
    """

    def __init__(self, precedes_undo: Callable[[str], bool]) -> None:
        self._precedes_undo = precedes_undo
        self.tasks: dict[str, asyncio.Task[Outcome]] = {}
        self._cancelled_calls: dict[str, StepCall] = {}
        """The calls of steps that have ended as cancelled, by name. Their threads may still be running."""
        self._left: dict[str, asyncio.Task[Outcome]] = {}
        self._failures: set[asyncio.Task[None]] = set()

    async def run(self, name: str, call: StepCall, work: Coroutine[Any, Any, Outcome]) -> Outcome:
        """Await `work`, which calls the step's function and stores its outcome. It may outlast a cancellation."""
        self.tasks[name] = task = asyncio.create_task(work)
        task.add_done_callback(partial(self._forget, name, call))
        try:
            return await shielded(task)
        except asyncio.CancelledError:
            call.cancelled = not self._failures
            if task.done() or self._failures or not call.interruptible:
                self._left[name] = task
                raise
            if self._precedes_undo(name):
                self._left[name] = task
                _cancel_after_grace(task)
                raise
        task.cancel()
        return await task

    def step_failed(self) -> None:
        """Note that a step has failed. Steps that are cancelled right afterwards are left running."""
        self._failures.add(task := asyncio.create_task(let_others_react()))
        task.add_done_callback(self._failures.discard)

    def cancel_left(self) -> None:
        """Cancel the steps that were left running, because the function continues without them."""
        while self._left:
            _, task = self._left.popitem()
            task.cancel()

    def let_finish(self, names: Collection[str]) -> None:
        """Give these steps `UNDO_GRACE_S` to finish, even if the function continues without them."""
        for name in names:
            self._left.pop(name, None)
            if (task := self.tasks.get(name)) is not None:
                _cancel_after_grace(task)

    async def finish(self, waits_long: Callable[[str], bool]) -> None:
        """Wait for the running steps, except those that contain a sleep or a wait for an event."""
        while tasks := [task for name, task in self.tasks.items() if not waits_long(name)]:
            await asyncio.wait(tasks, timeout=_CHECK_S)

    def cancel_all(self) -> None:
        """Cancel the steps that are still running when the call ends."""
        for name, task in self.tasks.items():
            if self._precedes_undo(name):
                _cancel_after_grace(task)
            else:
                task.cancel()

    @property
    def is_busy(self) -> bool:
        """Whether a step, or the thread of one that has been cancelled, is still running."""
        return bool(self.tasks) or any(map(_is_in_thread, self._cancelled_calls.values()))

    async def wait_until_idle(self) -> None:
        """Return once `is_busy` is false. A timeout or a shutdown ends the steps' grace, but can't stop a thread."""
        while self.is_busy:
            try:
                await asyncio.sleep(_STOP_CHECK_S)
            except asyncio.CancelledError:
                for task in self.tasks.values():
                    task.cancel()

    async def wait_for(self, names: Collection[str]) -> None:
        """Return once these steps and their threads have ended."""
        while any(map(self._is_running, names)):  # noqa: ASYNC110  # a thread may outlast every event loop
            await asyncio.sleep(_STOP_CHECK_S)

    def _is_running(self, name: str) -> bool:
        return name in self.tasks or (name in self._cancelled_calls and _is_in_thread(self._cancelled_calls[name]))

    def _forget(self, name: str, call: StepCall, task: asyncio.Task[Outcome]) -> None:
        if task.cancelled():
            calls = self._cancelled_calls | {name: call}
            self._cancelled_calls = {other: calls[other] for other in calls if _is_in_thread(calls[other])}
        del self.tasks[name]


def _cancel_after_grace(task: asyncio.Task[Outcome]) -> None:
    timer = task.get_loop().call_later(UNDO_GRACE_S, task.cancel)
    task.add_done_callback(lambda _: timer.cancel())


def _is_in_thread(call: StepCall) -> bool:
    return call.in_thread is not None and call.in_thread.running()
