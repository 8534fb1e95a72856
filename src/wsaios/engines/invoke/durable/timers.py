"""Find the calls that have a timer of asyncio running: a timeout or a sleep, which a suspension would lose."""

import asyncio
import gc
import time
from collections.abc import Iterator
from contextvars import Context
from functools import lru_cache
from typing import Any, Final

from wsaios.engines.invoke.current_call import CALL

_SCANS_PER_S: Final = 20


def has_timer(call: object) -> bool:
    """Return whether code of this call is in `asyncio.timeout`, `wait_for`, `sleep`, or `wait` with a timeout."""
    return id(call) in _calls_with_timers(asyncio.get_running_loop(), int(time.monotonic() * _SCANS_PER_S))


async def until_no_timer(call: object) -> None:
    """Wait until `has_timer` is false for a call. This always waits for at least one new scan."""
    while True:
        # The wait comes first, because the latest scan may be older than the timer.
        # It is not `asyncio.sleep`, whose timer would count as the call's own.
        asyncio.get_running_loop().call_later(2 / _SCANS_PER_S, (passed := asyncio.Event()).set, context=Context())
        await passed.wait()
        if not has_timer(call):
            return


@lru_cache(maxsize=1)
def _calls_with_timers(loop: asyncio.AbstractEventLoop, _period: int) -> frozenset[int]:
    """Return the `id` of each such call. Calls that ask in the same period share one scan."""
    call_ids: set[int] = set()
    for timer in _timers(loop):
        parts = gc.get_referents(timer)
        if any(callable(part) and not isinstance(part, type) and _is_of_asyncio(part) for part in parts):
            lanes_and_calls = (part.get(CALL) for part in parts if isinstance(part, Context))
            call_ids.update(id(call) for _, call in filter(None, lanes_and_calls))
    return frozenset(call_ids)


def _timers(loop: asyncio.AbstractEventLoop) -> Iterator[Any]:
    """Yield a loop's timers. No loop has an interface for that, and only the garbage collector sees those of uvloop."""
    scheduled = getattr(loop, "_scheduled", None)
    sets = (
        [scheduled]
        if scheduled is not None
        else [referent for referent in gc.get_referents(loop) if isinstance(referent, set)]
    )
    for handles in sets:
        yield from (
            timer for timer in tuple(handles) if type(timer).__name__ == "TimerHandle" and not timer.cancelled()
        )


def _is_of_asyncio(callback: object) -> bool:
    return str(getattr(callback, "__module__", "")).startswith("asyncio.")
