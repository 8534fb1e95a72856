"""The operations of a `Scheduler`, for plain handlers and other code that cannot await."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Iterator, Mapping
from typing import Any, Unpack

from wsaios.batches.map.option_types import MapOptions
from wsaios.engines.invoke.blocking import iterate_blocking, run_blocking
from wsaios.engines.invoke.signatures.registered import Registered
from wsaios.engines.local.slot_release import CALL
from wsaios.kernel.option_types import RunWorkflowOptions, SubmitManyOptions, SubmitOptions
from wsaios.sdk.client.blocking import BlockingBatch, BlockingRun, BlockingTask, BlockingTriggers
from wsaios.sdk.client.blocking_operations import BlockingOperations
from wsaios.sdk.client.typed_calls import BlockingCalls
from wsaios.sdk.identifiers import Handle
from wsaios.sdk.workflow_loader import Definition


def _cancellation_check() -> Callable[[], bool] | None:
    """Return a function that says whether the calling handler has been cancelled, or None outside a handler."""
    call = CALL.get()
    return None if call is None else lambda: call[1].cancelled


class _InCallingThread:
    """Runs each awaitable in the calling thread, so that it belongs to the handler's call."""

    def run[R](self, awaitable: Awaitable[R]) -> R:
        """Block until the awaitable completes. It is cancelled if the calling handler is."""
        return run_blocking(awaitable, _cancellation_check())

    def iterate[R](self, items: AsyncGenerator[R]) -> Iterator[R]:
        """Iterate over an async generator, blocking for each item."""
        return iterate_blocking(items, _cancellation_check())

    async def run_async[R](self, awaitable: Awaitable[R]) -> R:
        """Await it. A scheduler's methods work on any event loop."""
        return await awaitable


class BlockingScheduler(BlockingOperations[Any], BlockingCalls):
    """Has the operations of a `Scheduler`, which block instead of being awaited."""

    def __init__(self, scheduler: Any) -> None:
        """Wrap a `Scheduler`. Its module imports this one, so the annotation cannot name it."""
        super().__init__(scheduler, _InCallingThread())
        self.triggers = BlockingTriggers(scheduler.triggers, self._runner)

    def submit(
        self, handler: str, arguments: Mapping[str, object] | None = None, /, **options: Unpack[SubmitOptions]
    ) -> BlockingTask:
        """Submit one task, which is durable when this returns; see `Scheduler.submit`."""
        return BlockingTask(self._wait(self._inner.submit(handler, arguments, **options)), self._runner)

    def submit_many(
        self,
        handler: str,
        rows: Iterable[Mapping[str, object]],
        /,
        *,
        keep: bool = False,
        name: str | None = None,
        **options: Unpack[SubmitManyOptions],
    ) -> BlockingBatch:
        """Submit a batch; see `Scheduler.submit_many`. All rows are read first, in the calling thread."""
        given: object = rows  # the scheduler refuses anything else
        listed = list(given) if isinstance(given, Iterable) else given
        batch = self._wait(self._inner.submit_many(handler, listed, keep=keep, name=name, **options))
        return BlockingBatch(batch, self._runner)

    def run_workflow(
        self,
        definition: Definition,
        /,
        *,
        input: Mapping[str, object] | None = None,  # noqa: A002  # the key in definition files
        **options: Unpack[RunWorkflowOptions],
    ) -> BlockingRun:
        """Start a workflow run; see `Scheduler.run_workflow`."""
        return BlockingRun(self._wait(self._inner.run_workflow(definition, input=input, **options)), self._runner)

    def result(self, task_id: str | Handle, *, timeout_s: float | None = None) -> Any:
        """Wait for a task and return its result; see `Scheduler.result`."""
        return self._wait(self._inner.result(task_id, timeout_s=timeout_s))

    def as_completed(self, tasks: BlockingBatch | Iterable[BlockingTask]) -> Iterator[BlockingTask]:
        """Yield each task once, as it finishes in any state; see `Scheduler.as_completed`."""
        inner = tasks.inner if isinstance(tasks, BlockingBatch) else [task.inner for task in tasks]
        for task in iterate_blocking(self._inner.as_completed(inner), _cancellation_check()):
            yield BlockingTask(task, self._runner)

    def map(self, data: Any, /, *, dry_run: bool = False, **options: Unpack[MapOptions]) -> Any:
        """Run each row through a model or a function, and return the rows with their results; see `Scheduler.map`."""
        return self._wait(self._inner.map(data, dry_run=dry_run, **options))

    def publish(self, definition: Definition, /, *, note: str = "", who: str = "") -> int:
        """Publish a definition, and return its version number; see `Scheduler.publish`."""
        version: int = self._wait(self._inner.publish(definition, note=note, who=who))
        return version

    def _submit_call(self, name: str, arguments: Mapping[str, object], options: Mapping[str, Any]) -> BlockingTask:
        return self.submit(name, arguments, **options)

    def _registrations_of(self, function: Callable[..., Any]) -> Iterable[Registered]:
        registrations: Iterable[Registered] = self._inner._registrations_of(function)  # noqa: SLF001  # its own wrapper
        return registrations
