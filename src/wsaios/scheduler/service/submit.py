"""Submission of tasks and batches."""

import asyncio
from collections import deque
from collections.abc import (
    AsyncIterable,
    Awaitable,
    Callable,
    Iterable,
    Mapping,
    Sequence,
)
from functools import partial
from typing import Any, Final, TypeVar

import msgspec

from wsaios.kernel.clock import Clock
from wsaios.kernel.errors import (
    Interrupted,
    InvalidInput,
    NotPossible,
    QueueFull,
    Unacknowledged,
    UnknownBatch,
    UnknownLane,
    WsaiosError,
)
from wsaios.kernel.task import Batch, HandlerSpec, NewTask
from wsaios.planning.callbacks import for_the_whole, refuse_unsigned
from wsaios.planning.calls import TaskBuilder, with_defaults
from wsaios.planning.lanes import check_kind
from wsaios.ports.events import (
    AbortBatch,
    OpenBatch,
    SealBatch,
    StageRows,
    Submit,
)
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.posting import post
from wsaios.scheduler.service.workflows import FROM_HERE, ClientToken

T = TypeVar("T")
Keyed = Callable[[NewTask], Awaitable[list[int]]]
CHUNK_ROWS: Final = 2000
CHUNK_BYTES: Final = 1 << 20
_CHUNKS_SENT: Final = 2
_GIVEN_UP: Final = (UnknownBatch, NotPossible)
_LOST: Final = (*_GIVEN_UP, Unacknowledged)
_TURN_S: Final = 0.005
_FINAL: Final = "a batch takes no {}; give it to single tasks"


class Limits(msgspec.Struct, frozen=True):
    """How much may be accepted and not yet committed before callers must wait, and how large arguments may be."""

    pending_rows: int = 50_000
    pending_bytes: int = 64 << 20
    payload_bytes: int = 1 << 20


class SubmitService:
    """Validates and accepts tasks and batches.

    Attributes:
        keyed: accepts a task through the intake, where other processes can claim its idempotency key too. None if
            only this process accepts tasks.
    """

    def __init__(
        self, loop: Loop, clock: Clock, limits: Limits, specs: Mapping[str, HandlerSpec], *, signs_callbacks: bool
    ) -> None:
        self._loop = loop
        self._post = partial(post, loop)
        self._clock = clock
        self._limits = limits
        self._calls = TaskBuilder(limits.payload_bytes)
        # Not the core's specs: it learns of a new handler only at its next step, and knows none while it is rebuilt.
        self._spec = specs.get
        self._signs = signs_callbacks
        self.keyed: Keyed | None = None
        self._keyed_rows = self._keyed_bytes = 0

    async def submit(
        self,
        handler: str,
        arguments: Mapping[str, object] | None,
        options: Mapping[str, Any],
        sent: ClientToken = FROM_HERE,
    ) -> int:
        """Accept one task; it is durable when this returns its id.

        Raises:
            InvalidInput, UnknownLane, IdempotencyConflict: nothing was accepted.
            QueueFull: too much waits for its commit; says when to try again.
            Unacknowledged: nobody knows whether it was accepted.
        """
        ids: list[int] = await self.submitted(handler, arguments, options, sent)
        return ids[0]

    def submitted(
        self,
        handler: str,
        arguments: Mapping[str, object] | None,
        options: Mapping[str, Any],
        sent: ClientToken = FROM_HERE,
    ) -> "asyncio.Future[list[int]]":
        """The same without a coroutine: what is refused at once is raised here, the rest by the future."""
        new = self._calls.build(handler, arguments, options, self._spec(handler), self._clock.now_us())
        if new.lane:
            self._check_lane(new)
        refuse_unsigned(new.callback, signs=self._signs)
        loop, size = self._loop, len(new.payload)
        rows, held = loop.pending_rows + self._keyed_rows, loop.pending_bytes + self._keyed_bytes
        if rows >= self._limits.pending_rows or held + size > self._limits.pending_bytes:
            raise QueueFull(rows, held, 0.1)
        if new.idempotency_key and self.keyed is not None:
            return self._leave(self.keyed(new), size)
        if new.depends_on and self.keyed is not None:
            return asyncio.ensure_future(self._after(new, sent, size, self.keyed))
        return self._post(lambda token: Submit(token, [new], sent.token, again=sent.again), 1, size)

    async def _after(self, new: NewTask, sent: ClientToken, size: int, keyed: Keyed) -> list[int]:
        """Accept a task that depends on others, which may have been left elsewhere and not be known here yet."""
        try:
            ids: list[int] = await self._post(lambda token: Submit(token, [new], sent.token, again=sent.again), 1, size)
        except InvalidInput as error:
            if error.field != "depends_on":
                raise
            return await self._leave(keyed(new), size)
        return ids

    def _leave(self, keyed: Awaitable[list[int]], size: int) -> "asyncio.Future[list[int]]":
        def over(_: object) -> None:
            self._keyed_rows -= 1
            self._keyed_bytes -= size

        self._keyed_rows += 1
        self._keyed_bytes += size
        left = asyncio.ensure_future(keyed)
        left.add_done_callback(over)
        return left

    async def submit_each(self, calls: Sequence[tuple[str, Mapping[str, object]]]) -> list[int]:
        """Accept one task for each (handler, arguments): all or none.

        Raises:
            InvalidInput, QueueFull, Unacknowledged: as `submit`; names the call (from 1).
        """
        tasks = []
        for place, (handler, arguments) in enumerate(calls, start=1):
            try:
                tasks.append(self._calls.build(handler, arguments, {}, self._spec(handler), self._clock.now_us()))
            except InvalidInput as error:
                raise InvalidInput(f"action {place}, {error.field}", error.reason) from error
        size = sum(len(task.payload) for task in tasks)
        ids = await self._post(lambda token: Submit(token, tasks), len(tasks), size)
        return [int(number) for number in ids]

    def check(self, options: Mapping[str, Any]) -> None:
        """Refuse options that no task could have.

        Raises:
            InvalidInput: names the option.
        """
        self._calls.build("check", {}, options, None, self._clock.now_us())

    async def submit_many(
        self,
        handler: str,
        rows: Iterable[Mapping[str, object]] | AsyncIterable[Mapping[str, object]],
        options: Mapping[str, Any],
        *,
        keep: bool = False,
        key: str | None = None,
        meta: Mapping[str, Any] | None = None,
    ) -> Batch:
        """Accept a batch: all rows, or none of them when reading or checking any of them fails.

        Raises:
            InvalidInput: names the row (from 1).
            Interrupted: the ledger went away meanwhile; nothing was accepted.
            Unacknowledged: it went away at the very end; nobody knows whether all of it was accepted.
        """
        for option in ("idempotency_key", "depends_on"):
            if options.get(option):
                raise InvalidInput(option, _FINAL.format(option))
        if not isinstance(rows, Iterable | AsyncIterable):
            raise InvalidInput("rows", f"must be an iterable of mappings, not {type(rows).__name__}")
        kept = self._calls.plain("name", dict(meta or {}))
        spec = self._spec(handler)
        template = self._calls.build(handler, {}, with_defaults(options, spec), None, self._clock.now_us())
        self._check_lane(template)
        refuse_unsigned(template.callback, signs=self._signs)
        kept = for_the_whole(template, kept)
        batch = Batch(0, 0, template.handler, template.tenant, 0, keep=keep, key=key, meta=kept)
        number = int(await self._staged(self._post(lambda token: OpenBatch(token, batch)), 0))
        try:
            read = await self._stage(number, template, rows)
            sealed = await self._staged(self._post(lambda token: SealBatch(token, number)), read, _GIVEN_UP)
        except BaseException:
            if self._loop.running():
                await asyncio.shield(
                    asyncio.gather(self._post(lambda token: AbortBatch(token, number)), return_exceptions=True)
                )
            raise
        assert isinstance(sealed, Batch)
        return sealed

    async def _stage(
        self, number: int, template: NewTask, rows: Iterable[Mapping[str, object]] | AsyncIterable[Mapping[str, object]]
    ) -> int:
        """Write rows as they are read; how many there were."""
        sent: deque[asyncio.Future[Any]] = deque()
        gathered = RowBuffer(self._calls, self._spec(template.handler))
        clock = asyncio.get_running_loop().time
        until_s = clock() + _TURN_S
        if isinstance(rows, AsyncIterable):
            async for row in rows:
                if gathered.add(row):
                    await self._send(number, template, gathered.count, *gathered.take(), sent)
        else:
            for row in rows:
                if gathered.add(row):
                    await self._send(number, template, gathered.count, *gathered.take(), sent)
                # A slow source must not keep everything else waiting.
                if clock() > until_s:
                    await asyncio.sleep(0)
                    until_s = clock() + _TURN_S
        if gathered.rows:
            await self._send(number, template, gathered.count, *gathered.take(), sent)
        for each in sent:
            await self._staged(each, gathered.count)
        return gathered.count

    async def _staged(self, step: Awaitable[T], rows: int, lost: tuple[type[WsaiosError], ...] = _LOST) -> T:
        """What a step of a batch brings; errors that are `lost` mean that what was written of it is given up."""
        try:
            return await step
        except lost as error:
            reason = error.reason if isinstance(error, Unacknowledged) else ""
            raise Interrupted(self._loop.name, rows, reason) from error

    async def _send(
        self,
        number: int,
        template: NewTask,
        rows: int,
        chunk: list[bytes],
        size: int,
        sent: "deque[asyncio.Future[Any]]",
    ) -> None:
        """Rows are read and encoded while the chunk before is committed."""
        loop, limits = self._loop, self._limits
        while len(sent) >= _CHUNKS_SENT:
            await self._staged(sent.popleft(), rows)
        while loop.pending_rows and (
            loop.pending_rows + len(chunk) > limits.pending_rows or loop.pending_bytes + size > limits.pending_bytes
        ):
            await loop.room()
        future = self._post(lambda token: StageRows(token, number, template, chunk), len(chunk), size)
        # When a later row is refused nobody waits for this any more.
        future.add_done_callback(lambda done: done.cancelled() or done.exception())
        sent.append(future)

    def _check_lane(self, new: NewTask) -> None:
        """Refuse a lane that is not there or cannot run the handler, as far as both are known here."""
        core = self._loop.core
        lanes = core.executor.kinds if core is not None else {}
        if not new.lane or not lanes:
            return
        if new.lane not in lanes:
            raise UnknownLane(new.lane, list(lanes))
        check_kind(new.lane, self._spec(new.handler), lanes)


class RowBuffer:
    """Rows of a batch, encoded and gathered until they are worth a commit."""

    def __init__(self, calls: TaskBuilder, spec: HandlerSpec | None) -> None:
        self._encode = calls.encode
        self._spec = spec
        self.count = 0
        self._size_bytes = 0
        self.rows: list[bytes] = []

    def add(self, row: Mapping[str, object]) -> bool:
        """Take a row in; True: it is time to `take` what there is.

        Raises:
            InvalidInput: names the row (from 1).
        """
        self.count += 1
        try:
            data = self._encode(row, self._spec)
        except InvalidInput as error:
            raise InvalidInput(f"row {self.count}, {error.field}", error.reason) from error
        self.rows.append(data)
        self._size_bytes += len(data)
        return len(self.rows) >= CHUNK_ROWS or self._size_bytes >= CHUNK_BYTES

    def take(self) -> tuple[list[bytes], int]:
        """What has gathered, and how many bytes it has."""
        rows, size_bytes = self.rows, self._size_bytes
        self.rows, self._size_bytes = [], 0
        return rows, size_bytes
