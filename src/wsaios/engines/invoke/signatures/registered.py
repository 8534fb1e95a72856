"""Find the handler that a function is registered as, for code that has no registry to look in."""

import inspect
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Final, NamedTuple
from weakref import WeakKeyDictionary

from wsaios.engines.invoke.signatures.annotations import Conversion
from wsaios.kernel.errors import InvalidInput

Function = Callable[..., Any]


class Registered(NamedTuple):
    """What a submission must know about a handler. It does not keep the function alive.

    `defaults` are the handler's options that a client must supply if no scheduler knows the handler.
    """

    name: str
    context: str | None = None
    batched: bool = False
    convert: Conversion | None = None
    defaults: dict[str, Any] | None = None


_REGISTERED: Final[WeakKeyDictionary[Function, dict[str, Registered]]] = WeakKeyDictionary()


def add_registration(function: Function, handler: Registered) -> None:
    """Record that this process has registered a function."""
    with suppress(TypeError):  # not every callable can be hashed and weakly referenced
        _REGISTERED.setdefault(function, {})[handler.name] = handler


def registrations_of(function: Function) -> Iterable[Registered]:
    """Return the handlers that this process has registered a function as."""
    try:
        return _REGISTERED.get(function, {}).values()
    except TypeError:  # as in `add_registration`
        return ()


def registration_named(name: str) -> Registered | None:
    """Return the handler of this name, if this process has registered one. Of several, it is the latest function's."""
    matches = [handlers[name] for handlers in _REGISTERED.values() if name in handlers]
    return matches[-1] if matches else None


def handler_of(function: Function, look_up: Callable[[Function], Iterable[Registered]], method: str) -> Registered:
    """Return a function's only registration, or raise `InvalidInput`. `method` is the one that takes a name instead."""
    # A decorator above `Scheduler.handler` hides the function that was registered.
    handlers = list(look_up(inspect.unwrap(function, stop=lambda wrapper: bool(look_up(wrapper)))))
    if not handlers:
        remedy = f"decorate it with @scheduler.handler(), or use {method} with a name"
        raise InvalidInput("function", f"{name_of(function)} is not registered as a handler; {remedy}")
    if len(handlers) > 1:
        names = ", ".join(sorted(handler.name for handler in handlers))
        reason = f"{name_of(function)} is registered under several names ({names}); pass one of them to {method}"
        raise InvalidInput("function", reason)
    return handlers[0]


def resolve_handler(given: str | Function, method: str) -> Registered:
    """Return the handler for a name or a function."""
    return handler_of(given, registrations_of, method) if callable(given) else Registered(given)


def name_of(function: Function) -> str:
    """Return the name of a function for messages."""
    return getattr(function, "__qualname__", type(function).__name__)
