"""The event loop of a command."""

import asyncio
from collections.abc import Coroutine
from typing import Any


def run_loop[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine, on uvloop if it is installed."""
    from wsaios.registry.event_loop import loop_factory

    return asyncio.run(work, loop_factory=loop_factory())
