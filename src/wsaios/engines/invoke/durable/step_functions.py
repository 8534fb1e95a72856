"""Call the function of a step, and give its stored result the type that the function declares."""

import asyncio
import contextvars
import inspect
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cache, lru_cache, partial
from typing import Any, Final

import msgspec

from wsaios.engines.invoke.annotations import lenient_converter, return_type
from wsaios.kernel.codec.typed import Convert, converter_of

THREADS: Final = 64


async def call_step(function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Await a coroutine function, or run a plain one in a thread so that it does not block other calls."""
    if inspect.iscoroutinefunction(function):
        return await function(*args, **kwargs)
    call = partial(contextvars.copy_context().run, _guarded, partial(function, *args, **kwargs))
    value = await asyncio.get_running_loop().run_in_executor(_threads(), call)
    return await value if inspect.isawaitable(value) else value


def result_of(function: Callable[..., Any], data: bytes) -> Any:
    """Decode the result of a step's function."""
    value = msgspec.json.decode(data)
    return value if value is None else _as_annotated(value, return_type(function))


def as_type(value: Any, kind: Any) -> Any:
    """Convert a decoded value to a type that the caller asked for. Raise if it does not fit."""
    if kind is Any:
        return value
    try:
        convert = _cached_strict_converter(kind)
    except TypeError:  # the type is not hashable
        convert = converter_of(kind)
    return value if convert is None else convert(value)


def _as_annotated(value: Any, annotation: Any) -> Any:
    """Convert a decoded value. As with a handler's arguments, one that does not fit is returned unchanged."""
    if annotation is Any:
        return value
    with suppress(TypeError):
        convert = _cached_converter(annotation)
        return value if convert is None else convert(value)
    # The annotation is not hashable.
    convert = lenient_converter(annotation)
    return value if convert is None else convert(value)


def _guarded(call: Callable[[], Any]) -> Any:
    try:
        return call()
    except StopIteration as error:
        # A future cannot hold this exception, and would never complete.
        raise RuntimeError("the step raised StopIteration") from error


@lru_cache(maxsize=256)
def _cached_converter(annotation: Any) -> Convert | None:
    return lenient_converter(annotation)


@lru_cache(maxsize=256)
def _cached_strict_converter(kind: Any) -> Convert | None:
    return converter_of(kind)


@cache
def _threads() -> ThreadPoolExecutor:
    # Not the loop's own executor: slow steps would keep the scheduler from resolving names and checking workflows.
    return ThreadPoolExecutor(THREADS, "wsaios-step")
