"""The engine of this process: coroutines on the loop, plain functions in threads or processes of its own."""

from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.handlers import Handler, Handlers
from wsaios.engines.invoke.verdicts import GiveUp, RetryAfter
from wsaios.engines.local.engine import LocalEngine

__all__ = ["Context", "GiveUp", "Handler", "Handlers", "LocalEngine", "RetryAfter"]
