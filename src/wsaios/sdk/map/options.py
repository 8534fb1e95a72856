"""The options of `map`: the fields of a `BatchRequest`, named like the flags of ``batch run``."""

import os
import re
from collections.abc import Callable, Iterator, Mapping
from difflib import get_close_matches
from functools import partial
from typing import Any, Final, NamedTuple

import msgspec

from wsaios.bootstrap.settings import GRACE_S
from wsaios.engines.invoke.code_digest import code_digest
from wsaios.inference.answer_schema import answer_schema
from wsaios.kernel.codec.json_value import checked
from wsaios.kernel.errors import InvalidInput
from wsaios.sdk.batch.plan import BatchRequest

_RENAMED: Final = {
    "prompt.template": "prompt",
    "prompt.file": "prompt_file",
    "then_prompts": "then_prompt",
    "budget.requests_per_minute": "rpm",
    "budget.tokens_per_minute": "tpm",
    "budget.max_tokens": "token_budget",
}
_NO_OPTIONS: Final = frozenset({"source", "out", "keep_columns", "keep_failed", "budget.tokens_flag"})
REFUSED: Final = {
    "out": "map returns the rows; write them yourself, or use `wsaios batch run`",
    "keep_columns": "map always returns the input's columns",
    "keep_failed": "map always returns failed rows, with the cause in the column error",
    "json": "map returns the rows, and prints no JSON",
    "max_tokens": 'to limit each answer, give params={"max_tokens": N}; to cap the whole batch, give token_budget',
}
"""The flags of ``batch run`` that are no options, with the reason."""
_FLAG: Final = re.compile(r"(?<![\w-])--([a-z][a-z-]*)(?: (\w+)=(\w+))?")


class RunOptions(msgspec.Struct, frozen=True, kw_only=True):
    """The options that do not describe the batch."""

    ledger: str | None = None
    grace_s: float = GRACE_S
    quiet: bool = False
    dry_run: bool = False


class Option(NamedTuple):
    """The place of an option's value: a field of `RunOptions` or `BatchRequest`, or of a struct in the latter."""

    owner: type[msgspec.Struct]
    group: str
    field: str
    type: Any


def _options() -> Iterator[tuple[str, Option]]:
    for owner in (BatchRequest, RunOptions):
        for field in msgspec.structs.fields(owner):
            is_group = isinstance(field.default, msgspec.Struct)
            for inner in msgspec.structs.fields(field.default) if is_group else (field,):
                path = f"{field.name}.{inner.name}" if is_group else field.name
                if path not in _NO_OPTIONS:
                    option = Option(owner, field.name if is_group else "", inner.name, inner.type)
                    yield _RENAMED.get(path, inner.name), option


OPTIONS: Final = dict(_options())
ALIASES: Final = {"id": "id_column", "map": "mapping", "param": "params"} | {
    name.removesuffix("_s"): name for name in OPTIONS if name.endswith("_s")
}
"""The flags whose options have another name. `map` takes both."""


class MapCall(msgspec.Struct, frozen=True):
    """The validated options of one call.

    Attributes:
        functions: The functions among the handlers, by the names that they got.
        given: The name under which each option was given, by its name in `OPTIONS`.
    """

    request: BatchRequest
    run: RunOptions
    functions: dict[str, Callable[..., Any]]
    given: dict[str, str]


def parse(source: str, options: Mapping[str, Any]) -> MapCall:
    """Return the call that these keyword arguments describe. None counts as not given.

    Raises:
        InvalidInput: names an option that is unknown, does not apply to `map`, or has a value of the wrong type.
    """
    values: dict[tuple[type, str], dict[str, Any]] = {}
    functions: dict[str, Callable[..., Any]] = {}
    given: dict[str, str] = {}
    for spelled, value in options.items():
        name = ALIASES.get(spelled, spelled)
        if name in {"keep_columns", "keep_failed"} and value is True:
            continue
        option = OPTIONS.get(name) or _refuse(spelled)
        if value is None:
            continue
        if name in given:
            raise InvalidInput(spelled, f"is another name for {given[name]}; give only one")
        given[name] = spelled
        converted = _convert(name, spelled, value, option.type, functions)
        values.setdefault((option.owner, option.group), {})[option.field] = converted
    if ("handler" in given) == ("model" in given):
        raise InvalidInput("model", "give either model=NAME or handler=FUNCTION")
    run = RunOptions(**values.pop((RunOptions, ""), {}))
    request = BatchRequest(source=source, out="", **values.pop((BatchRequest, "")))
    groups = {group: msgspec.structs.replace(getattr(request, group), **each) for (_, group), each in values.items()}
    return MapCall(msgspec.structs.replace(request, **groups), run, functions, given)


def in_python(text: str) -> str:
    """Return a message of ``batch run`` with the names of `map`'s options in place of its flags."""

    def option(found: re.Match[str]) -> str:
        flag, key, value = found.groups()
        name = {"param": "params"}.get(flag, flag.replace("-", "_"))
        known = OPTIONS.get(ALIASES.get(name, name))
        if known is None:
            return found[0]
        if key is not None:
            return f'{name}={{"{key}": "{value}"}}'
        return f"{name}=True" if known.type is bool and found[0] != text else name

    text = text.replace("--price INPUT,OUTPUT", "price=(INPUT, OUTPUT)")
    return _FLAG.sub(option, text).replace("run the same command again", "call map again")


def _refuse(name: str) -> Any:
    close = get_close_matches(name, [*OPTIONS, *ALIASES], 1, 0.75)
    hint = f"did you mean {close[0]}?" if close else f'for a parameter of the model, give params={{"{name}": …}}'
    raise InvalidInput(name, REFUSED.get(name, f"map has no such option; {hint}"))


def _convert(name: str, spelled: str, value: Any, kind: Any, functions: dict[str, Callable[..., Any]]) -> Any:
    """Return a value in the form that ``batch run`` gets from its command line. Add any function to `functions`."""
    value = os.fspath(value) if isinstance(value, os.PathLike) else value
    if name == "schema" and not isinstance(value, str):
        return answer_schema(value)
    if name == "handler":
        value = _handler_name(value, functions)
    elif name == "then":
        value = [_handler_name(each, functions) for each in (value if isinstance(value, list | tuple) else [value])]
    elif name == "params" and isinstance(value, Mapping):
        plain: Any = checked(dict(value), spelled)
        value = [f"{key}={msgspec.json.encode(each).decode()}" for key, each in plain.items()]
    elif name == "mapping" and isinstance(value, Mapping):
        value = [f"{argument}={column}" for argument, column in value.items()]
    elif name in {"price", "cheap_price"} and isinstance(value, list | tuple):
        value = ",".join(map(str, value))
    elif name == "id_column" and type(value) is int:
        value = str(value)
    elif kind == tuple[str, ...] and isinstance(value, str):
        value = [value]
    try:
        return msgspec.convert(value.item() if type(value).__module__ == "numpy" else value, kind)
    except (msgspec.ValidationError, ValueError) as error:
        raise InvalidInput(spelled, f"{value!r:.80} is not valid: {error}") from None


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
