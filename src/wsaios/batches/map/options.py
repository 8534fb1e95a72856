"""Turn the keyword arguments of `map` into a `BatchRequest`."""

import os
from collections.abc import Callable, Mapping
from difflib import get_close_matches
from functools import partial
from pathlib import Path
from typing import Any, Final, NoReturn

import msgspec

from wsaios.batches.map.inputs import frame_of
from wsaios.batches.map.option_types import MapOptions
from wsaios.batches.plan.options.request import BatchRequest, request_of
from wsaios.batches.plan.options.supplied import InputRows
from wsaios.batches.plan.options.text_forms import parse_params, parse_price
from wsaios.batches.results.answer_class import AnswerClass, is_pydantic_class
from wsaios.bootstrap.settings import GRACE_S
from wsaios.config.sections.models import ModelConfig
from wsaios.definitions.batch_definitions import no_effect
from wsaios.definitions.batch_options import check_options, refuse_max_tokens, text
from wsaios.definitions.credentials import CONNECTION_ADVICE, KEY_ADVICE, is_credential_name
from wsaios.engines.invoke.code.code_digest import code_digest
from wsaios.inference.answer_schema import answer_schema
from wsaios.inference.endpoints.api_key import GivenKey
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.tables.files.opening import named_in
from wsaios.tables.formats.mapping import ColumnMapping

NAMES: Final = frozenset({*MapOptions.__annotations__, "dry_run"})
ALIASES: Final = {"field": "fields", "id": "id_column", "map": "mapping", "param": "params"} | {
    name.removesuffix("_s"): name for name in NAMES if name.endswith("_s")
}
"""The flags whose options have another name. `map` takes both."""
REFUSED: Final = {
    "out": "map returns the rows; write them yourself, or use `wsaios batch run`",
    "keep_columns": "map always returns the input's columns",
    "keep_failed": "map always returns failed rows, with the cause in the column error",
    "explode": "map returns one row for each row of the input; use your frame's explode, or `wsaios batch run`",
    "fields_only": "map writes no file; drop the column result from the rows that it returns",
    "overwrite": "map writes no file; to replace a column, name it with into",
    "delete_earlier": "map has no results file that a run could replace; delete old batches with Client.delete_batch",
    "max_failed": "map has no exit status, and returns failed rows with the cause in the column error",
    "json": "map returns the rows, and prints no JSON",
}
"""The flags of ``batch run`` that are no options, with the reason."""


class RunOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options that do not describe the batch."""

    ledger: str | None = None
    grace_s: float = GRACE_S
    quiet: bool = False
    dry_run: bool = False
    validate: bool | None = None


class MapCall(msgspec.Struct, frozen=True):
    """The validated options of one call.

    Attributes:
        functions: The functions among the handlers, by the names that they got.
        given: The name under which each option was given, by its standard name.
        answer_class: The pydantic class that is applied to the results, if `schema` is one and describes them.
    """

    request: BatchRequest
    run: RunOptions
    functions: dict[str, Callable[..., Any]]
    given: dict[str, str]
    answer_class: AnswerClass | None = None


def parse(source: str | tuple[str, ...], options: Mapping[str, Any]) -> MapCall:
    """Return the call that these keyword arguments describe. None counts as not given.

    Raises:
        InvalidInput: names an option that is unknown, does not apply to `map`, or has an invalid value.
    """
    values: dict[str, Any] = {"source": source, "out": ""}
    functions: dict[str, Callable[..., Any]] = {}
    given: dict[str, str] = {}
    for spelled, value in options.items():
        name = ALIASES.get(spelled, spelled)
        if name in {"keep_columns", "keep_failed"} and value is True:
            continue
        if name not in NAMES or name in REFUSED:
            _refuse(spelled)
        if value is None:
            continue
        if name in given:
            raise InvalidInput(option(spelled), f"is another name for {given[name]}; pass only one", code="conflict")
        values[name] = _convert(name, value, functions)
        given[name] = spelled
    if ("handler" in given) == ("model" in given):
        raise InvalidInput(option("model"), "give either model=NAME or handler=FUNCTION", code="conflict")
    if (examples := values.get("examples")) is not None:
        values["examples"] = named_in(examples) or InputRows(frame_of(examples, option("examples")), label="examples")
    request = request_of(values, Path.cwd())
    run = RunOptions(**check_options(values, RunOptions))
    return MapCall(request, run, functions, given, _answer_class(options.get("schema"), request, run))


def _answer_class(schema: object, request: BatchRequest, run: RunOptions) -> AnswerClass | None:
    if is_pydantic_class(schema) and not request.then:
        return AnswerClass(schema, validate=run.validate is not False)
    if run.validate and request.then:
        raise no_effect("validate", "a later stage replaces the answers that the class describes; validate them there")
    if run.validate:
        raise no_effect("validate", "applies only if " + option("schema") + " is a class of pydantic 2")
    return None


def _refuse(name: str) -> NoReturn:
    if name == "max_tokens":
        refuse_max_tokens()
    close = get_close_matches(name, sorted(NAMES - REFUSED.keys()), 1, 0.75)
    if is_credential_name(name) or name in {"key", "token", "auth"}:
        hint = f"give the key as api_key=…, or {KEY_ADVICE}"
    elif name in CONNECTION_ADVICE:
        hint = CONNECTION_ADVICE[name]
    elif name in ModelConfig.__struct_fields__ and name not in NAMES:
        hint = "declare the model in wsaios.toml, and give it that setting"
    else:
        hint = f"did you mean {close[0]}?" if close else f'for a parameter of the model, give params={{"{name}": …}}'
    raise InvalidInput(option(name), REFUSED.get(name, f"map has no such option; {hint}"), code="unknown_option")


def _convert(name: str, value: Any, functions: dict[str, Callable[..., Any]]) -> Any:
    """Return a value with the type that the option is declared with. Add any function to `functions`."""
    value = _plain(value)
    match name:
        case "schema" if not isinstance(value, str):
            value = answer_schema(value, option(name))
        case "api_key" if isinstance(value, str):
            value = GivenKey(value)
        case "handler":
            value = _handler_name(value, functions)
        case "then":
            value = [_handler_name(handler, functions) for handler in _as_list(value)]
        case "params":
            params = dict(value) if isinstance(value, Mapping) else parse_params(_as_list(value))
            value = params or None
        case "mapping":
            value = _columns_by_argument(value)
        case "price" | "cheap_price":
            value = parse_price(option(name), value if isinstance(value, str) else _as_list(value))
        case "id_column" | "examples_column":
            value = _column_name(value)
        case "expect":
            value = list(map(_column_name, _as_list(value)))
    return value


def _plain(value: Any) -> Any:
    """Return a path as text, and a set or a NumPy value as the list or number that it holds."""
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if type(value).__module__ == "numpy":
        value = value.tolist()
    return list(value) if isinstance(value, set | frozenset) else value


def _column_name(column: Any) -> Any:
    """Return a column's name as text if it is a number, as those of a frame may be."""
    return str(column) if type(column) is int else column


def _as_list(value: Any) -> list[Any]:
    """Return the values of an option that takes one or several."""
    return list(value) if isinstance(value, list | tuple) else [value]


def _columns_by_argument(mapping: Any) -> dict[str, str]:
    """Read the option ``mapping``, which is a dict or has the command line's form ``ARGUMENT=COLUMN``."""
    if isinstance(mapping, Mapping):
        return {argument: str(column) for argument, column in mapping.items()}
    return dict(ColumnMapping.parse(text(option("mapping"), pair) for pair in _as_list(mapping)).pairs)


def _handler_name(handler: Any, functions: dict[str, Callable[..., Any]]) -> Any:
    """Name a function after its code, so that neither an edited one nor another lambda gets its results or rows."""
    if not callable(handler):
        return handler
    inner = handler
    while isinstance(inner, partial):
        inner = inner.func
    name = f"{getattr(inner, '__name__', type(inner).__name__).strip('<>'):.100}-{code_digest(handler)[:12]}"
    while functions.setdefault(name, handler) is not handler:
        name += "+"
    return name
