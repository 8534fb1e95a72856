"""Measure the time that a coroutine runs on the event loop, excluding the time it spends awaiting."""

import time
from collections.abc import Callable, Coroutine, Generator
from types import TracebackType
from typing import Any


class Timed(Coroutine[Any, Any, None]):
    """Wraps a coroutine and passes the duration of each of its steps, in seconds, to `took`."""

    def __init__(self, inner: Coroutine[Any, Any, None], took: Callable[[float], None]) -> None:
        self._inner = inner
        self._took = took

    def send(self, value: Any) -> Any:
        """Run and time one step."""
        begun_s = time.perf_counter()
        try:
            return self._inner.send(value)
        finally:
            self._took(time.perf_counter() - begun_s)

    def throw(self, kind: Any, value: BaseException | object = None, trace: TracebackType | None = None, /) -> Any:
        """Raise an exception in the coroutine and time the resulting step."""
        begun_s = time.perf_counter()
        try:
            return self._inner.throw(kind) if value is None else self._inner.throw(kind, value, trace)
        finally:
            self._took(time.perf_counter() - begun_s)

    def close(self) -> None:
        """Close the wrapped coroutine."""
        self._inner.close()

    def __await__(self) -> Generator[Any, Any]:
        return self._inner.__await__()
