"""Wait with a timeout. Work that has already finished is returned, however short the timeout is."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final

from wsaios.definitions.calls import check_timeout
from wsaios.kernel.errors import NotRunning, OperatorError

_CHECK_TIMEOUT_S: Final = 1.0


async def wait_with_timeout[T](
    timeout_s: float | None, wait: Callable[[], Awaitable[T]], check: Callable[[], Awaitable[T | None]], what: str
) -> T:
    """Await `wait` for up to `timeout_s`, then call `check` once. `check` returns None for unfinished work.

    Raises:
        TimeoutError: the work named by `what` has not finished.
    """
    check_timeout("timeout_s", timeout_s)
    try:
        async with asyncio.timeout(timeout_s) as limit:
            return await wait()
    except TimeoutError:
        if not limit.expired():
            raise
    with suppress(TimeoutError, OperatorError, NotRunning):
        async with asyncio.timeout(_CHECK_TIMEOUT_S):
            answer = await check()
        if answer is not None:
            return answer
    msg = f"{what} has not finished within {timeout_s or 0:g} s; it was not cancelled"
    raise TimeoutError(msg)
