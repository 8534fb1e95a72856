"""The steps of one call of a durable function: each returns its stored outcome, or else runs and is stored."""

import asyncio
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from hashlib import blake2b
from typing import Any, Final

import msgspec

from wsaios.engines.invoke.durable.connection import Connection, RunningCall
from wsaios.engines.invoke.durable.errors import Origin, from_step, revived, stored
from wsaios.engines.invoke.durable.names import ENCLOSING, Enclosing, StepNames
from wsaios.engines.invoke.durable.order import Order
from wsaios.engines.invoke.durable.step_functions import as_type, call_step, result_of
from wsaios.engines.invoke.durable.timers import until_no_timer
from wsaios.engines.invoke.owner import Owner
from wsaios.kernel.codec.json_text import JsonWriter
from wsaios.kernel.durable import MAX_COST_REACHED, StepError, StepKind, StepPage, StepRecord, StepWait
from wsaios.kernel.errors import InvalidInput, TaskFailed, UnknownLane
from wsaios.kernel.ids import encode
from wsaios.kernel.ports.engine import Attempt
from wsaios.kernel.task import Failure
from wsaios.scheduler.api.requests import AwaitStep, BatchResults, LoadSteps, SaveStep
from wsaios.scheduler.planning.calls import check_name, seconds

_ARGUMENTS: Final = JsonWriter(1 << 30)
"""The scheduler applies the limit of the handler."""
_SHOW: Final = JsonWriter(16_000, "show a summary, or a link")
_ROWS_PER_PAGE: Final = 1000
_CANCELLED: Final = " (cancelled)"
"""Ends the name of the record which says that the function cancelled a step, and continued without its result."""


class Journal:
    """Implements the durable methods of `Context`. Use it on one event loop at a time."""

    def __init__(self, owner: Owner, attempts: Sequence[Attempt], writer: JsonWriter, call: RunningCall) -> None:
        self._names = StepNames()
        self._connection = Connection(owner, attempts, call)
        self._ref = attempts[0].task, attempts[0].fence
        self._writer = writer
        self._call = call
        self._ended: dict[str, StepRecord] | None = None
        self._active: dict[str, StepKind] = {}
        self._failing: set[str] = set()
        self._cancelled: list[str] = []
        self._raised: list[Exception] = []
        self._loading = asyncio.Lock()
        self._order: Order | None = None

    async def step(self, given: str, function: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        """Return the result of a function, which runs unless it has before."""
        if not callable(function):
            if asyncio.iscoroutine(function):
                function.close()
            reason = f"pass the function and its arguments, without calling it; this is a {type(function).__name__}"
            raise self._final(InvalidInput("function", reason), "")
        with self._named(given, "step") as name, self._connection.working():
            step = await self._stored(name, "step") or await self._run(given, name, function, args, kwargs)
        if step.error is None:
            return result_of(function, step.result)
        if step.error.exception:
            self._raised.append(error := from_step(revived(step.error), self._origin(name, final=False)))
            raise error
        raise self._final(InvalidInput(f"step {name!r}", step.error.message), name)

    async def call(
        self, given: str, handler: str, arguments: Mapping[str, object] | None, kind: Any, options: dict[str, Any]
    ) -> Any:
        """Return the result of a child task, as the type `kind`."""
        with self._named(given, "call") as name:
            step = await self._stored(name, "call") or await self._await(
                StepWait(name, "call", check_name("handler", handler)), [_arguments(arguments)], options
            )
        if step.error is not None:
            raise self._failed(step, step.error)
        return self._converted(name, msgspec.json.decode(step.result), kind)

    async def call_many(
        self, given: str, handler: str, rows: Iterable[Mapping[str, object]], kind: Any, options: dict[str, Any]
    ) -> list[Any]:
        """Return the results of a child batch, each as the type `kind`."""
        with self._named(given, "call_many") as name:
            step = await self._stored(name, "call_many")
            if step is None:
                encoded = [_arguments(row, f"row {number}") for number, row in enumerate(rows, start=1)]
                if not encoded:
                    return []
                step = await self._await(StepWait(name, "call_many", check_name("handler", handler)), encoded, options)
            if step.error is not None and step.error.kind == MAX_COST_REACHED:
                raise self._failed(step, step.error)
            with self._connection.working():
                return [self._converted(name, value, kind) for value in await self._results(step)]

    async def sleep(self, given: str, duration_s: float) -> None:
        """Return when `duration_s` have passed since the step first began."""
        with self._named(given, "sleep") as name:
            if await self._stored(name, "sleep") is None:
                await self._await(StepWait(name, "sleep", seconds=seconds("seconds", duration_s)))

    async def wait_for(self, event: str, timeout_s: float | None, show: object, kind: Any) -> Any:
        """Return the data of an event, as the type `kind`."""
        with self._named(event, "wait_for") as name:
            step = await self._stored(name, "wait_for")
            if step is None:
                limit_s = None if timeout_s is None else seconds("timeout_s", timeout_s)
                step = await self._await(StepWait(name, "wait_for", event, limit_s, _json(_SHOW, show, "show")))
        if step.error is not None:
            raise self._final(TimeoutError(step.error.message), name)
        return self._converted(name, msgspec.json.decode(step.result), kind)

    def key(self, handler: str, given: str) -> str:
        """Return a step's idempotency key: 35 letters, digits, ``_`` and ``-``, which any service accepts."""
        digest = blake2b(f"{handler}\0{self._names.current(given)}".encode(), digest_size=8).hexdigest()
        return f"{encode(self._ref[0])}-{digest}"

    @contextmanager
    def _named(self, given: str, kind: StepKind) -> Iterator[str]:
        # A cancelled call runs its `finally` blocks, and a step there could not be stored.
        if self._connection.over or self._call.cancelled:
            raise asyncio.CancelledError
        try:
            base, name = self._names.begin(given)
        except InvalidInput as error:
            raise self._final(error, "") from None
        # A step that follows an exception may undo earlier ones, and a retry would continue as if it had not.
        follows = Origin(self._ref[0], tuple(self._cancelled), final=ENCLOSING.get() is None, handled=True)
        if isinstance(handled := sys.exception(), Exception):
            from_step(handled, follows)
        # The tasks of `gather` do not see the exception that their creator is handling.
        earlier = list(self._raised)
        if self._failing:
            self._failing = set()
        self._active[name] = kind
        try:
            yield name
        except asyncio.CancelledError:
            self._cancelled.append(name + _CANCELLED)
            earlier = []
            raise
        finally:
            if earlier:
                marked = {id(from_step(each, follows)) for each in earlier}
                self._raised = [each for each in self._raised if id(each) not in marked]
            del self._active[name]
            self._names.end(base)

    async def _stored(self, name: str, kind: StepKind) -> StepRecord | None:
        if self._ended is None:
            async with self._loading:
                if self._ended is None:
                    self._ended = await self._load()
                    self._order = Order() if self._ended else None
        if self._cancelled:
            await self._save_cancelled()
        if self._order is None:
            return None
        if name + _CANCELLED in self._ended:
            # The timeout that cancelled it must do so again, even if the step could succeed by now.
            with self._connection.working():
                await until_no_timer(self._call)
        step = self._ended.pop(name, None)
        if step is None:
            await self._order.new()
        else:
            with self._connection.working():
                await self._order.stored(name, step.ended_us)
            self._check_kind(step, kind)
        return step

    async def _save_cancelled(self) -> None:
        """Record the cancelled steps. That waits for the next step, because a timeout that is not caught is retried."""
        error = StepError("CancelledError", "the function continued without this step")
        names, self._cancelled = self._cancelled, []
        with self._connection.working():
            for name in names:
                if name not in (self._ended or ()):
                    await self._save(StepRecord(name, "step", "failed", error=error), time.monotonic())

    async def _load(self) -> dict[str, StepRecord]:
        ended: dict[str, StepRecord] = {}
        after = ""
        while True:
            page: StepPage = await self._connection.ask(LoadSteps(*self._ref, after))
            ended.update((step.name, step) for step in page.steps)
            if not (after := page.after):
                self._connection.suspend_after_s = page.suspend_after_s
                return ended

    async def _run(
        self, given: str, name: str, function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]
    ) -> StepRecord:
        """Run a step and store its outcome. An exception is raised as it is, with its traceback."""
        step, began_s = StepRecord(name, "step", "succeeded"), time.monotonic()
        token = ENCLOSING.set(Enclosing(self._names, given, name))
        try:
            result = self._writer.write(await call_step(function, args, kwargs), "its result")
        except Exception as error:
            step.state, step.error = "failed", stored(error)
            from_step(error, self._origin(name, final=False))
            await self._save(step, began_s)
            self._raised.append(error)
            raise
        finally:
            ENCLOSING.reset(token)
        if isinstance(result, Failure):
            step.state, step.error = "failed", StepError(result.kind, result.message)
        else:
            step.result = result
        await self._save(step, began_s)
        return step

    async def _save(self, step: StepRecord, began_s: float) -> None:
        await self._connection.ask(SaveStep(*self._ref, step, int((time.monotonic() - began_s) * 1e6)))

    async def _await(
        self, wait: StepWait, rows: list[bytes] | None = None, options: dict[str, Any] | None = None
    ) -> StepRecord:
        request = AwaitStep(*self._ref, wait, rows or [], options or {})
        try:
            # The step is cancelled if the task had ended before it was replayed. It then starts again.
            while (step := await self._connection.wait(request)).state == "cancelled":
                pass
        except (InvalidInput, UnknownLane) as error:
            raise self._final(error, "") from None
        self._check_kind(step, wait.kind)
        return step

    async def _results(self, step: StepRecord) -> list[Any]:
        results: list[Any] = []
        while page := await self._connection.ask(BatchResults(step.child, len(results), _ROWS_PER_PAGE)):
            for row in page:
                if row.state != "succeeded":
                    failure = row.failure or Failure("", "")
                    message = f"{failure.message} (row {row.row} of {encode(step.child, 'batch')})"
                    raise self._final(
                        TaskFailed(row.id, row.state, failure.kind, message, failure.traceback), step.name
                    )
                results.append(msgspec.json.decode(row.result))
        return results

    def _converted(self, name: str, value: Any, kind: Any) -> Any:
        try:
            return as_type(value, kind)
        except Exception as error:  # a user's validator may raise anything
            reason = f"the result of the step {name!r} does not fit: {error}. To get another, replay from that step"
            raise self._final(InvalidInput("result_type", reason), "") from error

    def _check_kind(self, step: StepRecord, kind: StepKind) -> None:
        if step.kind != kind:
            reason = f"{step.name!r} is stored as a {step.kind}, and is now a {kind}; give the new step another name"
            raise self._final(InvalidInput("name", reason), "")

    def _failed(self, step: StepRecord, error: StepError) -> Exception:
        task = encode(step.child if step.kind == "call" and step.child else self._ref[0])
        return self._final(TaskFailed(task, error.state, error.kind, error.message, error.traceback), step.name)

    def _final(self, error: Exception, name: str) -> Exception:
        """Mark an error that fails the task at once if it is not caught. A replay then runs the step `name` again."""
        self._raised.append(error)
        return from_step(error, self._origin(name, final=True) if name else Origin(self._ref[0], (), final=True))

    def _origin(self, name: str, *, final: bool) -> Origin:
        """Return the origin of a step's exception, which includes the steps that run beside it.

        `gather` raises only its first exception, so the function has not caught the others either. Children are left
        out unless the error is `final`: they have had their own attempts, and only a replay may give them more.
        """
        self._failing.add(name)
        self._failing.update(each for each, kind in self._active.items() if final or kind == "step")
        return Origin(self._ref[0], self._failing, final)


def _arguments(arguments: Mapping[str, object] | None, field: str = "arguments") -> bytes:
    if arguments is not None and not isinstance(arguments, Mapping):
        raise InvalidInput(field, f"must be a mapping of names to values, not {type(arguments).__name__}")
    return _json(_ARGUMENTS, dict(arguments or {}), field)


def _json(writer: JsonWriter, value: object, field: str) -> bytes:
    data = writer.write(value, field)
    if isinstance(data, Failure):
        raise InvalidInput(field, data.message)
    return data
