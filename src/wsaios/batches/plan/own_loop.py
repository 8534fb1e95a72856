"""Await something from code that blocks."""

import asyncio
from collections.abc import Coroutine
from concurrent.futures import ThreadPoolExecutor
from typing import Any


def on_own_loop[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a short coroutine in another thread, because this one may have a running loop, as in a notebook."""
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(asyncio.run, work).result()
