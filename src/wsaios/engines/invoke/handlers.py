"""The handler registry: maps names to callables and records how to call each one."""

import contextlib
import functools
import inspect
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final, get_args

import msgspec

from wsaios.engines.invoke.context import Context
from wsaios.kernel.errors import InvalidInput

COROUTINE_LANE: Final = "default"
THREAD_LANE: Final = "thread"

_BY_NAME: Final = (inspect.Parameter.POSITIONAL_OR_KEYWORD, inspect.Parameter.KEYWORD_ONLY)
_BY_POSITION: Final = (inspect.Parameter.POSITIONAL_ONLY, inspect.Parameter.POSITIONAL_OR_KEYWORD)
_VARIADIC: Final = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)


class Handler(msgspec.Struct, frozen=True):
    """A registered callable and what its signature requires.

    Attributes:
        context: The name of the parameter that receives the `Context`, if any.
        required: The parameters without a default.
        accepts: All parameters that can be passed by keyword; None if it takes any, or the signature is unknown.
    """

    name: str
    function: Callable[..., Any]
    lane: str
    coroutine: bool
    batched: bool = False
    context: str | None = None
    required: tuple[str, ...] = ()
    accepts: frozenset[str] | None = None


class Handlers:
    """The handlers that an engine can run, by name."""

    def __init__(self) -> None:
        self._known: dict[str, Handler] = {}

    def add(
        self, name: str, function: Callable[..., Any], *, lane: str | None = None, batched: bool = False
    ) -> Handler:
        """Register a callable. Without `lane`, coroutines run in ``"default"`` and plain functions in ``"thread"``.

        A function replaces an earlier one with the same module and qualified name, so that a notebook cell can be run
        again.

        Arguments are bound by name from a JSON object. A batched handler takes a list of such objects as its first
        argument and returns a list with one result per row, in order.

        Raises:
            InvalidInput: the name is registered with another function or lane, or the signature is unsuitable.
        """
        if not name:
            raise InvalidInput("name", "a handler needs a name")
        if not callable(function):
            raise InvalidInput(f"handler {name!r}", f"{type(function).__name__} is not callable; pass a function")
        handler = _inspected(name, function, lane, batched=batched)
        known = self._known.get(name, handler)
        if known != handler and not _same_definition(known.function, function):
            raise InvalidInput("name", f"{name!r} is already registered with another function; use a new name")
        if known.lane != handler.lane:
            raise InvalidInput("name", f"{name!r} is already registered in lane {known.lane!r}; use a new name")
        self._known[name] = handler
        return handler

    def put_back(self, name: str, before: Handler | None) -> None:
        """Undo an `add`: restore the handler `before`, or remove the name if that is None."""
        if before is None:
            self._known.pop(name, None)
        else:
            self._known[name] = before

    def get(self, name: str) -> Handler | None:
        """Return the handler with this name, or None."""
        return self._known.get(name)

    def __contains__(self, name: object) -> bool:
        return name in self._known

    def __iter__(self) -> Iterator[Handler]:
        return iter(self._known.values())

    def __len__(self) -> int:
        return len(self._known)


def _same_definition(before: Callable[..., Any], now: Callable[..., Any]) -> bool:
    """Return whether both come from one definition. Lambdas and nested functions match only by identity."""
    if before is now:
        return True
    if not (inspect.isfunction(before) and inspect.isfunction(now)) or "<" in now.__qualname__:
        return False
    return (before.__module__, before.__qualname__) == (now.__module__, now.__qualname__)


def _inspected(name: str, function: Callable[..., Any], lane: str | None, *, batched: bool) -> Handler:
    where = f"handler {name!r}"
    call = _body(function)
    if inspect.isgeneratorfunction(call) or inspect.isasyncgenfunction(call):
        raise InvalidInput(where, "it is a generator; return one result instead of yielding")
    coroutine = inspect.iscoroutinefunction(call)
    parameters = _parameters(function)
    context = _context_name(parameters)
    if batched:
        _check_batched(where, parameters, context)
        required: tuple[str, ...] = ()
        accepts = None
    else:
        _check_single(where, parameters)
        required = _required(parameters, context)
        accepts = _accepts(function, parameters, context)
    lane = lane or (COROUTINE_LANE if coroutine else THREAD_LANE)
    return Handler(name, function, lane, coroutine, batched, context, required, accepts)


def _body(function: Any) -> Any:
    """Return the code that runs when `function` is called, looking through partials and callable objects."""
    while isinstance(function, functools.partial):
        function = function.func
    return function if inspect.isroutine(function) or inspect.isclass(function) else type(function).__call__


def _parameters(function: Callable[..., Any]) -> Mapping[str, inspect.Parameter]:
    # Evaluating annotations runs user code, which may use names that exist only for type checkers.
    with contextlib.suppress(Exception):
        return inspect.signature(function, eval_str=True).parameters
    with contextlib.suppress(ValueError, TypeError):
        return inspect.signature(function).parameters
    # Some C functions have no signature; they receive whatever arguments the caller gives.
    return {}


def _context_name(parameters: Mapping[str, inspect.Parameter]) -> str | None:
    for name, parameter in parameters.items():
        if parameter.kind in _BY_NAME and (name == "context" or _is_context(parameter.annotation)):
            return name
    return None


def _is_context(annotation: object) -> bool:
    if isinstance(annotation, str):
        return annotation.removesuffix(" | None").rpartition(".")[2] == "Context"
    return annotation is Context or Context in get_args(annotation)


def _required(parameters: Mapping[str, inspect.Parameter], context: str | None) -> tuple[str, ...]:
    return tuple(
        name
        for name, parameter in parameters.items()
        if parameter.default is parameter.empty and name != context and parameter.kind not in _VARIADIC
    )


def _accepts(
    function: Callable[..., Any], parameters: Mapping[str, inspect.Parameter], context: str | None
) -> frozenset[str] | None:
    try:
        inspect.signature(function)
    except (ValueError, TypeError):
        return None
    if any(each.kind is each.VAR_KEYWORD for each in parameters.values()):
        return None
    return frozenset(each.name for each in parameters.values() if each.kind in _BY_NAME and each.name != context)


def _check_single(where: str, parameters: Mapping[str, inspect.Parameter]) -> None:
    for name, parameter in parameters.items():
        if parameter.kind is parameter.POSITIONAL_ONLY and parameter.default is parameter.empty:
            raise InvalidInput(where, f"{name!r} is positional-only, but arguments are bound by name; remove the '/'")


def _check_batched(where: str, parameters: Mapping[str, inspect.Parameter], context: str | None) -> None:
    if not parameters:
        return
    first, *others = parameters.values()
    if first.kind not in (*_BY_POSITION, inspect.Parameter.VAR_POSITIONAL) or first.name == context:
        raise InvalidInput(where, "the first parameter of a batched handler must take the rows, a list of dicts")
    extra = [name for name in _required({item.name: item for item in others}, context) if name != first.name]
    if extra:
        raise InvalidInput(where, f"a batched handler receives only the rows; {', '.join(extra)} would have no value")
