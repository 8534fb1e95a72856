"""Connect the agents that a handler runs to that handler's steps."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from hashlib import blake2b
from typing import Final, NamedTuple

from pydantic_ai.exceptions import UserError

from wsaios.engines.invoke.context import Context
from wsaios.kernel.errors import InvalidInput


class Scope(NamedTuple):
    """A handler's context, and how the names of its agents' steps begin."""

    context: Context
    prefix: str


SCOPE: Final[ContextVar[Scope | None]] = ContextVar("wsaios_agent_scope", default=None)


@contextmanager
def durable(context: Context, name: str = "") -> Iterator[None]:
    """Store the work of the agents that run in this block as steps of the handler that has this `context`.

    Runs of one agent that overlap each need a block with a `name` of its own, which must be the same after a restart.
    """
    if not isinstance(context, Context):
        raise InvalidInput("context", f"must be the Context of a handler, not {type(context).__name__}")
    token = SCOPE.set(Scope(context, "" if name == "" else f"{name}:"))
    try:
        yield
    finally:
        SCOPE.reset(token)


def current_scope(user: str) -> Scope:
    """Return the scope of the current code. Raises a `UserError` that names its `user` if there is none."""
    scope = SCOPE.get()
    if scope is None:
        raise UserError(f"{user} needs a handler's context; run the agent inside `with durable(context):`")
    return scope


def digest(*parts: object) -> str:
    """Return 12 hexadecimal digits that stand for values which a model chose, and which may not fit into a name."""
    return blake2b(ascii(parts).encode(), digest_size=6).hexdigest()
