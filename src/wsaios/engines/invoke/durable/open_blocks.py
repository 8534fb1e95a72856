"""Follow the ``on_cancel`` blocks of one call, and undo those that the function itself cancels.

A timeout or a `TaskGroup` can cancel a block while its task goes on. If the function then fails, the undo stays open,
because a retry continues the block. Otherwise the undo runs as a child, before the function's next step or its return.
"""

import asyncio
import logging
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Final

from msgspec.structs import replace

from wsaios.engines.invoke.durable.call_status import CallStatus
from wsaios.engines.invoke.durable.child_results import ChildResults
from wsaios.engines.invoke.durable.loop_lock import LoopLock
from wsaios.engines.invoke.durable.order import let_others_react
from wsaios.engines.invoke.durable.replay.stored_steps import StoredSteps
from wsaios.engines.invoke.durable.running import RunningSteps
from wsaios.engines.invoke.durable.step_errors import StepErrors
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.functions.durable import UNDO_GRACE_S, StepKind, StepRecord, StepWait, TaskStep
from wsaios.kernel.functions.step_names import UNDO
from wsaios.kernel.ids import encode
from wsaios.scheduler.requests import AwaitStep, TaskSteps

_POLL_S: Final = 0.2
_OVERTAKEN: Final = (
    "%s has cancelled the block of %r, but an earlier start went on to the step %r without running that undo; it could "
    "now undo later work, so it doesn't run"
)


@dataclass(eq=False)
class Block:
    """One ``on_cancel`` block that the function has entered.

    Attributes:
        undo: Its stored step.
        request: The request that opens that step, with the undo's handler, arguments and options.
        task: The asyncio task that has entered it, unless a regular function has.
        steps: The stored names of the steps of the kind ``step`` that have begun inside it.
        children: Those of its calls that have begun and not returned, except calls of models.
        is_cancelled: The function has cancelled it, or has returned without it.
        undoing: Held by the branch that runs its undo. The steps of other branches wait for that.
    """

    undo: StepRecord
    request: AwaitStep
    task: asyncio.Task[Any] | None = None
    steps: set[str] = field(default_factory=set)
    children: set[str] = field(default_factory=set)
    is_cancelled: bool = False
    undoing: LoopLock = field(default_factory=LoopLock)

    def begin(self) -> None:
        """Put the calling code, and the asyncio tasks that it starts, inside the block."""
        _ENCLOSING.set((*_ENCLOSING.get(), self))

    def end(self) -> None:
        """Reverse `begin`."""
        _ENCLOSING.set(tuple(block for block in _ENCLOSING.get() if block is not self))


_ENCLOSING: Final[ContextVar[tuple[Block, ...]]] = ContextVar("wsaios_blocks", default=())
"""The blocks around the current code, outermost first."""


class OpenBlocks:
    """The blocks that the function is in, and the cancelled ones whose undos have yet to run."""

    def __init__(
        self,
        status: CallStatus,
        stored_steps: StoredSteps,
        running: RunningSteps,
        children: ChildResults,
        errors: StepErrors,
    ) -> None:
        self._status = status
        self._stored_steps = stored_steps
        self._running = running
        self._children = children
        self._errors = errors
        self._entered: list[Block] = []
        self._cancelled: list[Block] = []

    @property
    def has_any(self) -> bool:
        """Whether the function is in a block, or has cancelled one that isn't undone yet."""
        return bool(self._entered or self._cancelled)

    @property
    def cancelled(self) -> tuple[Block, ...]:
        """The blocks that `undo_cancelled` has yet to undo."""
        return tuple(self._cancelled)

    def enter(self, undo: StepRecord, request: AwaitStep) -> Block:
        """Note that the function enters a block, and return it."""
        block = Block(undo, request)
        self._entered.append(block)
        return block

    def leave(self, block: Block) -> None:
        """Note that the function leaves a block, in whatever way."""
        if block in self._entered:
            self._entered.remove(block)

    def cancel(self, block: Block) -> None:
        """Note that the function gives up a block. After a stop, the scheduler decides about the undo instead."""
        self.leave(block)
        if block.is_cancelled or self._status.is_stopped or self._status.finishing:
            return
        block.is_cancelled = True
        if block.undo.state == "waiting":
            self._cancelled.append(block)
            self._running.let_finish(block.steps)

    def cancel_all(self) -> None:
        """Give up the blocks that a function has left running at its return."""
        for block in list(self._entered):
            self.cancel(block)

    def contains(self, step: str) -> bool:
        """Return whether a step has begun inside a block that the function is still in."""
        return any(step in block.steps for block in self._entered)

    def note_step(self, name: str) -> None:
        """Note that a step of the kind ``step`` begins."""
        for block in _ENCLOSING.get():
            block.steps.add(name)

    @contextmanager
    def child(self, name: str) -> Iterator[None]:
        """Return the context of a call. If it ends with a cancellation, the child is still running."""
        blocks = _ENCLOSING.get()
        for block in blocks:
            block.children.add(name)
        yield
        for block in blocks:
            block.children.discard(name)

    async def let_cancellations_arrive(self) -> None:
        """Let the branches that the function has only just cancelled leave their blocks."""
        if any(block.task is not None and block.task.cancelling() for block in self._entered):
            await let_others_react()

    def admit(self, kind: StepKind) -> None:
        """Raise unless a new step may begin in the blocks around it. A wait has no effect, so it may begin again."""
        for block in _ENCLOSING.get():
            if block.is_cancelled:
                raise asyncio.CancelledError
            if kind not in {"sleep", "wait_for"}:
                self.check_not_undone(block)

    def check_not_undone(self, block: Block) -> None:
        """Raise a final error if an earlier start has cancelled a block, and begun its undo."""
        name = block.undo.name
        if name + UNDO in self._stored_steps.earlier:
            reason = (
                f"an earlier start cancelled the block of {name!r} and ran its undo, but this one goes on in that "
                f"block. Replay the task from {name!r} to do that work again"
            )
            raise self._errors.final(InvalidInput("on_cancel", reason), "")

    def skip_overtaken(self, blocks: Iterable[Block], step: str) -> None:
        """Give up the undos of cancelled blocks, because the function has gone on to a step that is already stored.

        That happens if a deploy has added a block around stored steps, or if release 0.16.0 has stored them.
        """
        for block in blocks:
            name = block.undo.name
            if block in self._cancelled and name + UNDO not in self._stored_steps.earlier:
                self._cancelled.remove(block)
                logging.getLogger("wsaios").error(_OVERTAKEN, encode(self._status.task), name, step)

    async def close(self, block: Block) -> None:
        """Store that a block's undo is no longer needed."""
        closed = replace(block.undo, state="succeeded", undo=b"")
        await self._stored_steps.save(closed)
        self._stored_steps.undos[closed.name] = closed

    async def undo_cancelled(self, prefix: str = "") -> None:
        """Run the undos of the cancelled blocks whose names have this prefix, newest first.

        If one fails, raise a final error. It then stays open, and the next call of this raises again.
        """
        while blocks := [block for block in self._cancelled if block.undo.name.startswith(prefix)]:
            if self._status.finishing:
                return
            newest = max(blocks, key=lambda block: block.undo.undo_number)
            # A new start might not enter the block again, so the function must not be suspended now.
            with self._status.connection.in_memory():
                async with newest.undoing.get():
                    if newest in self._cancelled:
                        await self._undo(newest)
                        self._cancelled = [block for block in self._cancelled if block is not newest]

    async def _undo(self, block: Block) -> None:
        connection = self._status.connection
        with connection.working():
            await self._running.wait_for(block.steps)
            await self._wait_for_children(block)
        started_us = self._stored_steps.clock.start_us()
        wait = StepWait(block.undo.name + UNDO, "call", block.request.wait.subject, started_us=started_us)
        request = replace(block.request, wait=wait)
        # The step is cancelled if the task had ended before it was replayed. It then starts again.
        while (step := await connection.wait(request)).state == "cancelled":
            pass
        self._children.deliver(step, None)
        with connection.working():
            await self.close(block)

    async def _wait_for_children(self, block: Block) -> None:
        """Wait for the children that a block has left running. If that takes too long, raise a final error."""
        until_s = time.monotonic() + UNDO_GRACE_S
        while block.children:
            steps: list[TaskStep] = await self._status.connection.ask(TaskSteps(self._status.task))
            block.children &= {step.name for step in steps if step.state == "waiting"}
            if block.children and time.monotonic() >= until_s:
                reason = (
                    f"the function has cancelled the block of {block.undo.name!r}, but the child of its step "
                    f"{min(block.children)!r} is still running, so the undo would overtake it. Cancel this task to "
                    "run the undo, or replay it"
                )
                raise self._errors.final(InvalidInput("on_cancel", reason), "")
            await asyncio.sleep(_POLL_S if block.children else 0)
