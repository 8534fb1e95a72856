"""Run a tool with the arguments that an approver has edited."""

import inspect
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from wsaios.engines.invoke.signatures.annotations import parameters_of, signature_of
from wsaios.kernel.codec.typed import converter_of
from wsaios.kernel.errors import InvalidInput


class UnfitEdit(Exception):  # it is a verdict
    """An edited argument cannot be passed to its tool. The argument says why."""


def check_editable(function: Callable[..., Any], editable: Sequence[str]) -> None:
    """Raise `InvalidInput` unless each name is that of a parameter of the tool."""
    for name in editable:
        if name not in (parameters := _named_parameters(function)):
            reason = f"{function.__name__} has no parameter {name!r:.80}; it has: {', '.join(parameters) or 'none'}"
            raise InvalidInput("editable", reason)


def with_edits(call: partial[Any], edits: Mapping[str, Any]) -> partial[Any]:
    """Return the call with these JSON values, converted to their annotations, in place of its own.

    Raises:
        UnfitEdit: a value does not fit, or a deploy has removed its parameter.
    """
    parameters = _named_parameters(call.func)
    bound = signature_of(call.func).bind(*call.args, **call.keywords)
    bound.apply_defaults()
    for name, value in edits.items():
        if name not in parameters:
            reason = f"the tool has no parameter {name!r}"
            raise UnfitEdit(reason)
        annotation = parameters[name].annotation
        convert = None if annotation is inspect.Parameter.empty else converter_of(annotation)
        try:
            bound.arguments[name] = value if convert is None else convert(value)
        except Exception as error:  # a user's validator may raise anything
            reason = f"the new value of {name!r} is invalid: {error}"
            raise UnfitEdit(reason) from error
    return partial(call.func, *bound.args, **bound.kwargs)


def _named_parameters(function: Callable[..., Any]) -> dict[str, inspect.Parameter]:
    variadic = {inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD}
    return {name: parameter for name, parameter in parameters_of(function).items() if parameter.kind not in variadic}
