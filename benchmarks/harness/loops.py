"""The event loops that the benchmarks run on."""

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any

import uvloop

FACTORIES: dict[str, Callable[[], asyncio.AbstractEventLoop]] = {
    "asyncio": asyncio.new_event_loop,
    "uvloop": uvloop.new_event_loop,
}


def run[T](main: Coroutine[Any, Any, T], loop: str) -> T:
    """Run a coroutine to completion on the named event loop."""
    with asyncio.Runner(loop_factory=FACTORIES[loop]) as runner:
        return runner.run(main)
