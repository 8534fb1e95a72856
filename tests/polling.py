"""Wait for a state that has no signal, such as one in another process."""

import asyncio
import inspect
import time

TIMEOUT_S = 110
"""Below pytest's own limit, so that a failure shows what was last seen."""
_FIRST_PAUSE_S = 0.002
_LONGEST_PAUSE_S = 0.02


def until(read, condition=bool, *, timeout_s=TIMEOUT_S):
    """Call `read` until its value meets `condition`, and return that value. A timeout reports the last value."""
    for pause_s in _pauses(timeout_s):
        value = read()
        assert not inspect.isawaitable(value), "use `await eventually(...)` for a coroutine function"
        if condition(value):
            return value
        time.sleep(pause_s)
    raise _timed_out(timeout_s, value)


async def eventually(read, condition=bool, *, timeout_s=TIMEOUT_S):
    """Wait as `until` does, without blocking the event loop. `read` may return an awaitable."""
    for pause_s in _pauses(timeout_s):
        value = read()
        if inspect.isawaitable(value):
            value = await value
        if condition(value):
            return value
        await asyncio.sleep(pause_s)
    raise _timed_out(timeout_s, value)


def _pauses(timeout_s):
    """Yield pauses that grow, at least one, until the time is up."""
    deadline_s = time.monotonic() + timeout_s
    pause_s = _FIRST_PAUSE_S
    yield pause_s
    while time.monotonic() < deadline_s:
        pause_s = min(pause_s * 1.25, _LONGEST_PAUSE_S)
        yield pause_s


def _timed_out(timeout_s, last_value):
    return TimeoutError(f"the condition was not met in {timeout_s} s; the last value was {last_value!r}")
