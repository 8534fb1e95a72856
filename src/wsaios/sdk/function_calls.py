"""Submit a task by its function, so that a type checker sees the function's name and arguments."""

import inspect
from collections.abc import Callable, Coroutine, Iterable, Mapping, Sequence
from typing import Any, Concatenate, Final, Unpack, cast, overload

from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.handlers import Handler
from wsaios.engines.invoke.signatures.annotations import signature_of
from wsaios.engines.invoke.signatures.registered import (
    Registered,
    add_registration,
    handler_of,
    name_of,
    registrations_of,
)
from wsaios.engines.invoke.signatures.sent_arguments import may_change, warn_of_changes
from wsaios.engines.invoke.unawaited import watch
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.option_types import SubmitOptions

HANDLER_DEFAULTS: Final = "_handler_defaults"
"""The option through which a client's `enqueue` passes `Registered.defaults` to its `submit`."""
_LOST_WITHOUT_SCHEDULER: Final = {"priority": int, "delay_s": float}


class CheckedArguments(dict[str, object]):
    """Arguments that `enqueue` has checked against their function.

    An option cannot say this, because a user's own version of `submit` may not accept it.
    """


def registered_as(handler: Handler) -> Registered:
    """Describe a handler for those who submit its tasks."""
    return Registered(handler.name, handler.context, handler.batched, handler.convert)


def remember(handler: Handler, options: Mapping[str, Any]) -> None:
    """Let clients find this handler by its function. `options` are those of its registration."""
    defaults = {name: kind(options[name]) for name, kind in _LOST_WITHOUT_SCHEDULER.items() if options.get(name)}
    add_registration(handler.function, registered_as(handler)._replace(defaults=defaults))


class FunctionCalls[R]:
    """Provides `enqueue` and `with_options` for a class whose `submit` returns `R`."""

    _watched_as = "client"

    @overload
    def enqueue[**P](
        self, function: Callable[Concatenate[Context, P], Any], /, *args: P.args, **kwargs: P.kwargs
    ) -> R: ...

    @overload
    def enqueue[**P](self, function: Callable[P, Any], /, *args: P.args, **kwargs: P.kwargs) -> R: ...

    def enqueue(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> R:
        """Submit one task that calls a registered function with these arguments. Await it if you would await `submit`.

        A type checker checks the arguments against the function's signature. Leave out the `Context`; a type checker
        accepts that only if it is the first parameter. For options, use `with_options`. It also knows the type of
        the task's result, if the function's return type is one of JSON's own, such as ``list[str]``.

        A field that would not arrive as it was sent, such as a secret, is logged once.

        Arguments are stored as JSON, and converted back by the function's annotations. These types work on their own or
        inside lists, dicts and unions:

        - `datetime`, `date`, `time`, `timedelta` and pandas' `Timestamp` are ISO 8601 text. A named zone becomes its
          offset.
        - `Decimal`, `UUID` and `Path` are text, `bytes` are base64 text, and an `Enum` is its value.
        - Dataclasses, msgspec structs and pydantic models are objects. Pydantic writes aliases, and masks a
          `SecretStr`, whose ``get_secret_value()`` then fails the task without a retry.
        - Tuples, sets and NumPy arrays are lists, and a NumPy scalar is a number or a boolean.
        - A `DataFrame` is a list of rows. A `Series` is a list, or an object if its labels are text. Missing values are
          null.

        The handler gets the raw JSON value if it doesn't match the annotation, or if the class isn't imported at run
        time. A pydantic object keeps its class and remembers which fields were set. One that is built from a dict, a
        row or a result gets the first class of a union that fits, with every field set. The check for changed fields
        runs your validators.

        A task fails without a retry if its result contains NaN, infinity, a key that isn't a string, or an unsupported
        type.

        Raises:
            InvalidInput: the function is not a handler, has several names or is batched, or the arguments do not fit
                it. The errors of `submit` apply too.
        """
        handler = self._handler_of(function)
        options = {HANDLER_DEFAULTS: handler.defaults} if handler.defaults else {}
        arguments = _by_name(function, handler, args, kwargs)
        submitted = self._submit_call(handler.name, arguments, options)
        if not isinstance(submitted, Coroutine):
            warn_of_changes(handler, arguments)
            return submitted
        coroutine = _warn_after(submitted, handler, arguments) if may_change(arguments) else submitted
        watch(coroutine, self._watched_as, "enqueue")
        return cast("R", coroutine)

    def with_options(self, **options: Unpack[SubmitOptions]) -> FunctionCalls[R]:
        """Return an object whose `enqueue` submits with these options, which are those of `submit`.

        For example: ``scheduler.with_options(priority=10).enqueue(send_mail, to="ada@example.org")``.
        """
        return _WithOptions(self, options)

    def _submit_call(self, name: str, arguments: Mapping[str, object], options: Mapping[str, Any]) -> R:
        raise NotImplementedError

    def _registrations_of(self, function: Callable[..., Any]) -> Iterable[Registered]:
        return registrations_of(function)

    def _handler_of(self, function: object) -> Registered:
        if not callable(function):
            reason = f"must be a handler's function, not {function!r:.80}; to pass its name, use submit"
            raise InvalidInput("function", reason)
        handler = handler_of(function, self._registrations_of, "submit")
        if handler.batched:
            reason = f"{name_of(function)} is batched, so it takes a list of rows; pass one row to submit"
            raise InvalidInput("function", reason)
        return handler


class _WithOptions[R](FunctionCalls[R]):
    """Adds options to the tasks that another object submits."""

    def __init__(self, inner: FunctionCalls[R], options: Mapping[str, Any]) -> None:
        self._inner = inner
        self._options = options
        self._watched_as = inner._watched_as  # noqa: SLF001  # of the same class

    def _submit_call(self, name: str, arguments: Mapping[str, object], options: Mapping[str, Any]) -> R:
        return self._inner._submit_call(name, arguments, {**self._options, **options})  # noqa: SLF001  # as above

    def _registrations_of(self, function: Callable[..., Any]) -> Iterable[Registered]:
        return self._inner._registrations_of(function)  # noqa: SLF001  # as above


async def _warn_after(submission: Coroutine[Any, Any, Any], handler: Registered, arguments: dict[str, object]) -> Any:
    task = await submission
    warn_of_changes(handler, arguments)
    return task


def _by_name(
    function: Callable[..., Any], handler: Registered, args: Sequence[object], kwargs: Mapping[str, object]
) -> dict[str, object]:
    """Return the arguments of a call by parameter name, without the defaults."""
    try:
        signature = signature_of(function)
    except ValueError, TypeError:  # some functions that are written in C have none
        signature = signature_of(lambda **_: None)
    if handler.context is not None:
        parameters = [parameter for parameter in signature.parameters.values() if parameter.name != handler.context]
        signature = signature.replace(parameters=parameters)
    try:
        bound = signature.bind(*args, **kwargs)
    except TypeError as error:
        raise InvalidInput("arguments", f"they do not fit {handler.name}: {error}") from None
    named: dict[str, object] = {}
    for name, value in bound.arguments.items():
        kind = signature.parameters[name].kind
        if kind is inspect.Parameter.VAR_KEYWORD:
            named |= value
        elif kind in {inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.POSITIONAL_ONLY}:
            raise InvalidInput("arguments", f"a task's arguments are passed by name, which {name!r} does not allow")
        else:
            named[name] = value
    return named
