"""Blocking work that takes turns, so that one tenant cannot occupy the threads that all tenants need."""

import asyncio
from collections.abc import Callable, Hashable
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context
from functools import cache, partial
from typing import Any, Final
from weakref import WeakValueDictionary

_THREADS: Final = 32
_LOCKS: Final[WeakValueDictionary[Hashable, asyncio.Lock]] = WeakValueDictionary()


def turn(*key: Hashable) -> asyncio.Lock:
    """Return the lock that everything with this key shares on the running event loop."""
    return _LOCKS.setdefault((asyncio.get_running_loop(), *key), asyncio.Lock())


async def in_turn[T](key: Hashable, work: Callable[..., T], *arguments: Any) -> T:
    """Call `work` in a thread, after the earlier work with the same key. Other keys do not wait for that work."""
    async with turn("thread", key):
        call = partial(copy_context().run, work, *arguments)
        return await asyncio.get_running_loop().run_in_executor(_threads(), call)


@cache
def _threads() -> ThreadPoolExecutor:
    return ThreadPoolExecutor(_THREADS, "wsaios-turns")
