"""Name the function of a step, so that a later start can tell that a step with another name makes the same call."""

import sys
from collections.abc import Iterable, Mapping
from functools import partial
from types import ModuleType

import msgspec

from wsaios.kernel.codec.library_values import to_builtin


def global_name_of(function: object, variables: Mapping[str, object]) -> str:
    """Return the name under which a function can be found, or nothing for a lambda or a closure.

    A method has a name only if its object is a class, or is one of the global `variables` of the handler's module.
    """
    while isinstance(function, partial):
        function = function.func
    name = getattr(function, "__name__", "")
    owner = getattr(function, "__self__", None)
    if owner is None or isinstance(owner, ModuleType):
        module = getattr(function, "__module__", "")
        if str(module).startswith("wsaios."):
            # The library's own steps, such as an agent's notes, differ only in their names.
            return ""
        # A closure may have taken the name of the function that it wraps.
        return f"{module}.{name}" if getattr(sys.modules.get(module), name, None) is function else ""
    if isinstance(owner, type):
        return f"{owner.__module__}.{owner.__qualname__}.{name}"
    return next((f"{variable}.{name}" for variable, value in list(variables.items()) if value is owner), "")


def has_json_arguments(function: object, arguments: Iterable[object]) -> bool:
    """Return whether a step's fingerprint covers all its arguments. It doesn't cover an ORM's row, for example."""
    values = list(arguments)
    if isinstance(function, partial):
        values += [*function.args, *function.keywords.values()]
    try:
        msgspec.json.encode(values, enc_hook=to_builtin)
    except Exception:  # noqa: BLE001  # arguments need not be JSON
        return False
    return True
