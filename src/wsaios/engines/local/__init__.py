"""The local engine: runs coroutines on the event loop, and plain functions in threads or worker processes."""

from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.handlers import Handler, Handlers
from wsaios.engines.invoke.verdicts import GiveUp, RetryAfter
from wsaios.engines.local.engine import LocalEngine

__all__ = ["Context", "GiveUp", "Handler", "Handlers", "LocalEngine", "RetryAfter"]
