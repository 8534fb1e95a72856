"""Waiting for tasks and batches, and reading their results."""

import asyncio
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Iterator,
    Sequence,
)
from typing import Any, Final, TypeVar

import msgspec

from wsaios.kernel.errors import (
    LedgerUnavailable,
    TaskFailed,
    UnknownTask,
)
from wsaios.kernel.ids import IdRange, encode
from wsaios.kernel.states import State
from wsaios.kernel.task import Batch, Outcome
from wsaios.kernel.views import BatchView
from wsaios.ports.events import (
    Closed,
)
from wsaios.ports.ledger import Reads
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.runtime.waiters import Whole
from wsaios.scheduler.service.completion_buffer import CompletionBuffer
from wsaios.scheduler.service.id_set import IdSet
from wsaios.scheduler.service.inspect import Inspector, Read, batch_view
from wsaios.scheduler.service.read_retry import patiently
from wsaios.scheduler.service.result_loader import ResultLoader
from wsaios.scheduler.service.timeouts import in_time

T = TypeVar("T")
_PAGE: Final = 5000
_MOMENT_S: Final = 0.5
_OUTCOMES: Final = 500
_NEAR: Final = 100 << 22  # ids of a tenth of a second


class WaitService:
    """Waits for tasks and batches to finish, and reads their outcomes."""

    def __init__(self, loop: Loop, reads: Reads, read: Read, inspector: Inspector) -> None:
        self._loop = loop
        self._reads = reads
        self._read = read
        self._inspector = inspector
        self._ends = ResultLoader(reads, read)

    async def result(self, number: int, timeout_s: float | None = None) -> Any:
        """The result of a task, waiting for its end.

        Raises:
            TaskFailed: it ended otherwise; says how.
            TimeoutError: it has not ended in time; it goes on.
            UnknownTask: there is none.
        """
        closed = await (self._end_of(number) if timeout_s is None else self.ended(number, timeout_s))
        if closed is None:
            closed = await self.ended(number)
        return unpack(closed.outcome, closed.result)

    async def ended(self, number: int, timeout_s: float | None = None) -> Closed:
        """The outcome of a task, waiting for it."""
        if timeout_s is not None:
            return await in_time(timeout_s, lambda: self.ended(number), lambda: self._ends.of(number), encode(number))
        while (found := await self._end_of(number)) is None:
            pass
        return found

    def end_soon(self, number: int) -> "asyncio.Future[Closed | None]":
        """How a task ended, without a coroutine; None: ask `ended`, which waits. Cancel it when nobody wants it."""
        watch = self._loop.watch
        if not self._loop.running() or not (self._loop.will_end(number) or self._loop.rebuilding()):
            return self._ends.of(number)
        future = watch.task(number)
        future.add_done_callback(lambda done: watch.drop(number, done) if done.cancelled() else None)
        return future

    async def batch_end(self, number: int, timeout_s: float | None = None) -> BatchView:
        """Where a batch stands once all of its rows have ended, waiting for that.

        Raises:
            TimeoutError: not in time; the batch goes on.
            UnknownBatch: there is none.
        """
        if timeout_s is not None:

            async def look() -> BatchView | None:
                view = await self._inspector.batch(number)
                return view if view.finished else None

            return await in_time(timeout_s, lambda: self.batch_end(number), look, encode(number, "batch"))
        while (found := await self._finish_of(number)) is None:
            pass
        return found

    async def _end_of(self, number: int) -> Closed | None:
        future = self._loop.watch.task(number)
        try:
            if not self._loop.will_end(number) and not self._loop.rebuilding():
                try:
                    closed = await self._ends.of(number)
                except LedgerUnavailable as error:
                    return await self._meanwhile(future, error)
                if closed is not None and not future.done():
                    return closed
            self._check_running(future)
            return await future
        finally:
            self._loop.watch.drop(number, future)

    async def _finish_of(self, number: int) -> BatchView | None:
        future = self._loop.watch.batch(number)
        try:
            if not self._loop.rebuilding():
                try:
                    view = await self._inspector.batch(number)
                except LedgerUnavailable as error:
                    late: Whole | None = await self._meanwhile(future, error)
                    return batch_view(late) if isinstance(late, Batch) else None
                if view.finished:
                    return view
            self._check_running(future)
            batch = await future
            return batch_view(batch) if isinstance(batch, Batch) else None
        finally:
            self._loop.watch.drop_batch(number, future)

    async def _meanwhile(self, future: "asyncio.Future[T | None]", error: LedgerUnavailable) -> T | None:
        """The ledger cannot be read, and its owner has not given up: what is waited for, or None after a moment.

        Raises:
            LedgerUnavailable: the owner has ended.
        """
        if not self._loop.running():
            raise error
        await asyncio.wait((future,), timeout=_MOMENT_S)
        return future.result() if future.done() else None

    def _check_running(self, future: "asyncio.Future[Any]") -> None:
        if not future.done() and not self._loop.running():
            raise self._loop.not_running()

    async def ended_of(self, ranges: Sequence[tuple[int, int]]) -> AsyncGenerator[tuple[int, int], None]:
        """(id, state) of every task of these (first, length) ranges as it ends, each once.

        Those that have ended come first. Memory: one bit a task. Who consumes slowly is not waited for: what was
        missed is read again.

        Raises:
            UnknownTask: one of them (of a range the first that has not ended) is not in the ledger, or no longer.
        """
        parts = [IdRange(*part) for part in ranges]
        places, fresh, told = IdSet(ranges), CompletionBuffer(), False
        stop = self._loop.watch.listen(lambda closed: fresh.hear(closed, places))
        try:
            while places.left or fresh.more():
                fresh.signal.clear()
                if fresh.read_again():
                    if told and not self._loop.running():
                        raise self._loop.not_running()
                    async for number, state in self._ended_pages(parts):
                        if places.mark(number):
                            yield number, state
                    if not told:
                        await self._refuse_missing(places)
                    told = True
                for number, state in fresh.take():
                    yield number, state
                if places.left and not fresh.more():
                    await self._signalled(fresh.signal)
        finally:
            stop()

    async def _refuse_missing(self, places: IdSet) -> None:
        """What is neither live nor ended would be waited for without end."""
        asked = list(places.first_left())
        for place in range(0, len(asked), _PAGE):
            core = self._loop.core
            tasks = {} if core is None else core.table.tasks
            doubtful = [number for number in asked[place : place + _PAGE] if number not in tasks]
            _, missing = await patiently(self._loop, self._read, self._reads.ends, doubtful) if doubtful else ((), ())
            if missing:
                raise UnknownTask(encode(missing[0]))

    async def outcomes(self, ranges: Sequence[tuple[int, int]]) -> AsyncIterator[tuple[Outcome, bytes]]:
        """Every outcome of these ranges by id, which is input order, with its result bytes."""
        for part in (IdRange(*item) for item in ranges):
            first = part.first
            while part.length:
                page = await patiently(self._loop, self._read, self._reads.outcomes, first, part.last, _OUTCOMES)
                for outcome, result in page:
                    if part.place_of(outcome.id) is not None:
                        yield outcome, result
                if len(page) < _OUTCOMES:
                    break
                first = page[-1][0].id + 1

    async def _ended_pages(self, parts: Sequence[IdRange]) -> AsyncIterator[tuple[int, int]]:
        for span in _spans(parts):
            first = span[0]
            while True:
                try:
                    page = await patiently(self._loop, self._read, self._reads.ended_ids, first, span[1], _PAGE)
                except LedgerUnavailable as error:
                    if self._loop.running():
                        raise
                    raise self._loop.not_running() from error
                for item in page:
                    yield item
                if len(page) < _PAGE:
                    break
                first = page[-1][0] + 1

    async def _signalled(self, signal: asyncio.Event) -> None:
        if self._loop.ended is not None or not self._loop.running():
            raise self._loop.not_running()
        await signal.wait()


def _spans(parts: Sequence[IdRange]) -> Iterator[tuple[int, int]]:
    """First and last ids that cover the parts: near ones share a span, for it costs little to read past a stranger."""
    spans: list[tuple[int, int]] = []
    for part in sorted(part for part in parts if part.length):
        if spans and part.first - spans[-1][1] <= _NEAR:
            spans[-1] = (spans[-1][0], max(spans[-1][1], part.last))
        else:
            spans.append((part.first, part.last))
    yield from spans


def unpack(outcome: Outcome, result: bytes) -> Any:
    """The value of a succeeded outcome.

    Raises:
        TaskFailed: it did not succeed.
    """
    if outcome.state == State.SUCCEEDED:
        return msgspec.json.decode(result)
    state, failure = State(outcome.state), outcome.failure
    if failure is None:
        raise TaskFailed(encode(outcome.id), state.word, "", outcome.body.reason or "")
    raise TaskFailed(encode(outcome.id), state.word, failure.kind, failure.message, failure.traceback)


def result_of(closed: Closed) -> bytes:
    """The result of a task that succeeded.

    Raises:
        TaskFailed: it did not.
    """
    if closed.outcome.state != State.SUCCEEDED:
        unpack(closed.outcome, closed.result)
    return closed.result
