"""An event loop for a background thread that gevent has turned into a greenlet.

All greenlets share one real thread. uvloop would block that thread, and so the whole process. asyncio's own loop waits
in gevent's selector, but asyncio records the running loop for the real thread. Other greenlets would then seem to run
on that loop, and Django's ORM refuses to work there.
"""

import asyncio
import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any


def is_patched() -> bool:
    """Return whether gevent has replaced this process's threads with greenlets."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("threading"))


class GreenletLoop(asyncio.SelectorEventLoop):
    """An event loop that counts as running only while its own greenlet runs."""

    def run_forever(self) -> None:
        """Run until `stop`."""
        greenlet = import_module("greenlet")
        tracer = greenlet.gettrace()
        if not isinstance(tracer, _SwitchTracer):
            tracer = _SwitchTracer(tracer)
            greenlet.settrace(tracer)
        tracer.loops[greenlet.getcurrent()] = self
        try:
            super().run_forever()
        finally:
            del tracer.loops[greenlet.getcurrent()]


class _SwitchTracer:
    """Sets the running loop at each switch to or from a loop's greenlet, and passes the switch on to `previous`."""

    def __init__(self, previous: Callable[[str, Any], object] | None) -> None:
        self._previous = previous
        self.loops: dict[object, asyncio.AbstractEventLoop] = {}

    def __call__(self, event: str, greenlets: tuple[object, object]) -> None:
        origin, target = greenlets
        if origin in self.loops or target in self.loops:
            asyncio._set_running_loop(self.loops.get(target))  # noqa: SLF001  # exported for the authors of event loops
        if self._previous is not None:
            self._previous(event, greenlets)
