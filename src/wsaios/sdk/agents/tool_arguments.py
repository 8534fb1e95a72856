"""Read the arguments of a tool call, and the objects that its framework passes beside them.

Data is read in full. The framework's objects hold secrets, and ids that are new at each start, so only their plain
values are read. Those can show that two calls differ, but never that they belong to the same run.
"""

import dataclasses
import inspect
from collections.abc import Callable, Iterator, Mapping
from datetime import date
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Any, Final, NamedTuple
from uuid import UUID

import msgspec

from wsaios.engines.invoke.code.closures import closure_of
from wsaios.engines.invoke.durable.values import names_credential
from wsaios.kernel.codec.library_values import to_builtin
from wsaios.sdk.agents.snapshots import data_fields

SCALARS: Final = (str, int, float, UUID, Decimal, date, Enum, PurePath)
_CONTEXTS: Final = frozenset(
    {
        ("agents", "RunContextWrapper"),
        ("langchain", "ToolRuntime"),
        ("langgraph", "Runtime"),
        ("langgraph", "ToolRuntime"),
    }
)
"""The package and the name of each framework's context class. Many programs have their own package named `agents`."""
_MAY_NAME_SECRET: Final = ("token", "key")
_DEPTH: Final = 3
_INSTANCE: Final = frozenset({"self", "cls"})
_GRAPH_BOOKKEEPING: Final = ("__", "checkpoint_")
"""How the keys begin that LangGraph adds to a config's ``configurable``."""


class ToolArguments(NamedTuple):
    """The arguments of one call, with their defaults, as JSON values by parameter.

    Attributes:
        data: Those that are data, in full.
        objects: The plain values in those that are not, such as a graph's state or a connection.
        run: The plain values in the framework's context or config.
        instance: The plain values in ``self``.
        shared: The objects that the program shares with its tools, through the framework or as ``self``.
        lookalikes: The records in `data` that release 0.14.0 took for a framework's context.
    """

    data: dict[str, Any]
    objects: dict[str, Any]
    run: dict[str, Any]
    instance: dict[str, Any]
    shared: dict[str, Any]
    lookalikes: dict[str, Any]

    def as_in_0_14(self) -> ToolArguments:
        """Return the arguments as release 0.14.0 sorted them, which decides the names of the steps that it stored."""
        data = {name: value for name, value in self.data.items() if name not in self.lookalikes}
        run = self.run | {name: _run_values(value) for name, value in self.lookalikes.items()}
        return self._replace(data=data, run=run, shared=self.shared | self.lookalikes, lookalikes={})

    def contexts(self) -> list[object]:
        """Return the contexts, which a tool must not change."""
        return [getattr(self.shared[name], "context", None) for name in self.run]

    def shown(self, asked: Mapping[str, Any] | None, *, is_renamed: bool = False) -> dict[str, Any]:
        """Return what an approval shows, given the arguments that a model has `asked` for, if those are known.

        If they are not, or the tool has them under other names, any data may be the model's. If the call `is_renamed`,
        the model's tool may have worked out the other data, such as an amount, so that is shown too.
        """
        data = {name: value for name, value in self.data.items() if not names_credential(name)}
        if asked is None or not asked.keys() <= {*self.data, *self.objects, *self.run}:
            return data
        of_model = {name: self.data.get(name, value) for name, value in asked.items()}
        if not is_renamed:
            return of_model
        return of_model | {name: value for name, value in data.items() if not name.lower().endswith(_MAY_NAME_SECRET)}

    def unread(self, asked: Mapping[str, Any] | None) -> dict[str, Any]:
        """Return those of the model's arguments that the framework has turned into something other than data."""
        return {name: value for name, value in (asked or {}).items() if name in self.objects or name in self.run}


def read_arguments(bound: inspect.BoundArguments) -> ToolArguments:
    """Sort the arguments of a call by their values alone, so that every start of the handler sorts them alike."""
    arguments = ToolArguments({}, {}, {}, {}, {}, {})
    for name, value in _by_name(bound):
        if name in _INSTANCE:
            arguments.instance[name] = plain_values(value)
            arguments.shared[name] = value
        elif _is_of_framework(value):
            arguments.run[name] = _run_values(value)
            arguments.shared[name] = value
        else:
            _add_own_value(arguments, name, value)
    return arguments


def _add_own_value(arguments: ToolArguments, name: str, value: object) -> None:
    """Add an argument that is not a known framework's. It may still be the program's own wrapper of a context."""
    try:
        arguments.data[name] = _as_json(value)
    except TypeError, ValueError, RecursionError:
        if _has_fields_of_context(value):
            arguments.run[name] = _run_values(value)
            arguments.shared[name] = value
        else:
            arguments.objects[name] = plain_values(value)
    else:
        if _has_fields_of_context(value):
            arguments.lookalikes[name] = value


def captured_by(function: Callable[..., Any]) -> dict[str, Any]:
    """Return the variables that a function has captured, and its ``self`` if it is a bound method."""
    # A decorator hides the variables of the function that it wraps.
    variables = captured_by(function.__wrapped__) if hasattr(function, "__wrapped__") else {}
    if inspect.ismethod(function):
        variables["self"] = function.__self__
    variables.update(closure_of(function))
    return {name: value for name, value in variables.items() if not names_credential(name)}


def plain_values(value: object, depth: int = _DEPTH) -> object:
    """Return the scalars in a value, without credentials, or objects in lists: a graph's messages get random ids."""
    if isinstance(value, SCALARS):
        return str(value)
    if depth == 0:
        return None
    if isinstance(value, list | tuple):
        return [str(item) for item in value if isinstance(item, SCALARS)]
    fields = {str(name): plain_values(item, depth - 1) for name, item in list(data_fields(value).items())}
    return {name: item for name, item in fields.items() if item and not names_credential(name)}


def paths_in(values: Mapping[str, Any]) -> Iterator[str]:
    """Name the plain values, as in ``config.thread_id``."""
    for name, value in values.items():
        if isinstance(value, dict):
            yield from (f"{name}.{path}" for path in paths_in(value))
        elif value:
            yield name


def _by_name(bound: inspect.BoundArguments) -> Iterator[tuple[str, object]]:
    bound.apply_defaults()
    for name, value in bound.arguments.items():
        if bound.signature.parameters[name].kind is inspect.Parameter.VAR_KEYWORD:
            yield from value.items()
        else:
            yield name, value


def _is_of_framework(value: object) -> bool:
    """Recognize a config of LangChain, which is a plain dict, or an instance of one of the `_CONTEXTS`."""
    if isinstance(value, Mapping):
        return isinstance(value.get("configurable"), Mapping)
    return any((kind.__module__.partition(".")[0], kind.__name__) in _CONTEXTS for kind in type(value).__mro__)


def _has_fields_of_context(value: object) -> bool:
    """Recognize a dataclass that has a `context` beside a store or a run's inner state."""
    if not (dataclasses.is_dataclass(value) and hasattr(value, "context")):
        return False
    return any(field.name.startswith("_") or field.name == "store" for field in dataclasses.fields(value))


def _run_values(value: object) -> object:
    if isinstance(value, Mapping):
        settings = value.get("configurable") or {}
        return plain_values({key: item for key, item in settings.items() if not key.startswith(_GRAPH_BOOKKEEPING)})
    values = {name: plain_values(getattr(value, name, None)) for name in ("context", "state")}
    config = getattr(value, "config", None)
    return values | {"config": _run_values(config) if isinstance(config, Mapping) else None}


def _as_json(value: object) -> Any:
    """Raise `TypeError` for a value that is not data, which includes a graph's state and its messages."""
    lists = [item for item in (value, *data_fields(value).values()) if isinstance(item, list)]
    if any(hasattr(item, "response_metadata") for items in lists for item in items):
        raise TypeError
    return msgspec.json.decode(msgspec.json.encode(value, enc_hook=to_builtin, order="deterministic"))
