"""`FunctionCalls` whose tasks have the result types of their functions. At run time, both are plain `FunctionCalls`.

With the option `then`, another handler gives the task's result, so its type is unknown.
"""

from collections.abc import Callable, Coroutine
from typing import TYPE_CHECKING, Any, Concatenate, Unpack, overload

from wsaios.kernel.option_types import SubmitOptions, SubmitOptionsWithoutThen
from wsaios.sdk.client.blocking import BlockingTask
from wsaios.sdk.function_calls import FunctionCalls
from wsaios.sdk.handles import Task

if TYPE_CHECKING:
    from wsaios.engines.invoke.context import Context
    from wsaios.engines.invoke.signatures.result_types import JsonValue, Returns

    class AsyncCalls(FunctionCalls[Coroutine[Any, Any, Task]]):
        """The calls of `Scheduler` and `AsyncClient`."""

        @overload  # type: ignore[no-overload-impl]
        def enqueue[**P, Json: JsonValue](
            self, function: Callable[Concatenate[Context, P], Returns[Json]], /, *args: P.args, **kwargs: P.kwargs
        ) -> Coroutine[Any, Any, Task[Json]]: ...

        @overload
        def enqueue[**P](
            self, function: Callable[Concatenate[Context, P], Any], /, *args: P.args, **kwargs: P.kwargs
        ) -> Coroutine[Any, Any, Task]: ...

        @overload
        def enqueue[**P, Json: JsonValue](
            self, function: Callable[P, Returns[Json]], /, *args: P.args, **kwargs: P.kwargs
        ) -> Coroutine[Any, Any, Task[Json]]: ...

        @overload
        def enqueue[**P](
            self, function: Callable[P, Any], /, *args: P.args, **kwargs: P.kwargs
        ) -> Coroutine[Any, Any, Task]: ...

        @overload  # type: ignore[no-overload-impl]
        def with_options(
            self, *, then: Any, **options: Unpack[SubmitOptionsWithoutThen]
        ) -> FunctionCalls[Coroutine[Any, Any, Task]]: ...

        @overload
        def with_options(self, **options: Unpack[SubmitOptions]) -> AsyncCalls: ...

    class BlockingCalls(FunctionCalls[BlockingTask]):
        """The calls of `Client` and `Scheduler.blocking`."""

        @overload  # type: ignore[no-overload-impl]
        def enqueue[**P, Json: JsonValue](
            self, function: Callable[Concatenate[Context, P], Returns[Json]], /, *args: P.args, **kwargs: P.kwargs
        ) -> BlockingTask[Json]: ...

        @overload
        def enqueue[**P](
            self, function: Callable[Concatenate[Context, P], Any], /, *args: P.args, **kwargs: P.kwargs
        ) -> BlockingTask: ...

        @overload
        def enqueue[**P, Json: JsonValue](
            self, function: Callable[P, Returns[Json]], /, *args: P.args, **kwargs: P.kwargs
        ) -> BlockingTask[Json]: ...

        @overload
        def enqueue[**P](self, function: Callable[P, Any], /, *args: P.args, **kwargs: P.kwargs) -> BlockingTask: ...

        @overload  # type: ignore[no-overload-impl]
        def with_options(
            self, *, then: Any, **options: Unpack[SubmitOptionsWithoutThen]
        ) -> FunctionCalls[BlockingTask]: ...

        @overload
        def with_options(self, **options: Unpack[SubmitOptions]) -> BlockingCalls: ...

else:
    AsyncCalls = FunctionCalls[Coroutine[Any, Any, Task]]
    BlockingCalls = FunctionCalls[BlockingTask]
