"""The local engine: runs coroutines on the event loop, and plain functions in threads or worker processes."""

from typing import TYPE_CHECKING, Any

from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.handlers import Handler, Handlers
from wsaios.engines.invoke.verdicts import GiveUp, RetryAfter

if TYPE_CHECKING:
    from wsaios.engines.local.engine import LocalEngine

__all__ = ["Context", "GiveUp", "Handler", "Handlers", "LocalEngine", "RetryAfter"]


def __getattr__(name: str) -> Any:
    if name != "LocalEngine":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from wsaios.engines.local.engine import LocalEngine  # noqa: PLC0415  # a client needs only `slot_release`

    return LocalEngine
