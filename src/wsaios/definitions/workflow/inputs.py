"""Validate a run's input and options, and fill in the defaults that its definition declares."""

from collections.abc import Collection, Mapping
from typing import Any, Final

import msgspec

from wsaios.definitions.callbacks import address
from wsaios.definitions.calls import check_integer, check_lineage, check_max_cost, check_name
from wsaios.definitions.rendering import SHOWN
from wsaios.definitions.workflow.definition import Definition
from wsaios.definitions.workflow.finding import Finding, Findings
from wsaios.definitions.workflow.shape import validator
from wsaios.kernel.codec.json_value import JsonValue, checked
from wsaios.kernel.costs.accounts import LINEAGE
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import DEFAULT_TENANT
from wsaios.kernel.workflows.run import NewRun

Declarations = Mapping[str, Mapping[str, Any]]
ShownTexts = dict[str, list[dict[str, str]]]
"""The value of the reserved input `SHOWN`: for each row of an input, what prompts get in place of its numbers."""
OPTIONS: Final = ("priority", "tenant", "idempotency_key", "callback", "traceparent", "max_cost")
_MAX_COMPARISONS: Final = 200_000_000
_MAX_EXPLAINED: Final = 5_000_000
"""Errors are listed one by one only while the declaration's size times the value's size is within this limit.

Each error holds a copy of a part of them, so the list could otherwise take too much memory.
"""
_MAX_WRONG_VALUES: Final = 100
_MAX_REASON_CHARS: Final = 1000
_encode: Final = msgspec.json.Encoder().encode


def check_declarations(declared: Declarations, findings: Findings) -> None:
    """Add a finding for each input declaration that is not storable as JSON or whose default does not match it."""
    for name, declaration in declared.items():
        try:
            checked(dict(declaration), "")
        except InvalidInput as error:
            findings.append(Finding(("input", name), "limit", f"the declaration of {name!r}: {error.reason}", name))
            continue
        if "default" in declaration and _mismatches(declaration, declaration["default"]):
            message = f"the default of {name!r} does not match its declaration"
            findings.append(Finding(("input", name, "default"), "type", message, name))


def bind_input(definition: Definition, given: Mapping[str, object] | None) -> dict[str, JsonValue]:
    """Return an independent copy of the given input, with defaults for the omitted values.

    Raises:
        InvalidInput: the message lists every value that is missing, undeclared or does not match its declaration.
    """
    values = checked({} if given is None else dict(given), "input")
    assert isinstance(values, dict)  # the argument was a dict
    shown = values.pop(SHOWN, None)
    _complete(definition, values)
    if shown is not None:
        _check_shown(shown)
        values[SHOWN] = shown
    return values


def _check_shown(shown: JsonValue) -> None:
    try:
        msgspec.convert(shown, ShownTexts)
    except msgspec.ValidationError:
        raise InvalidInput("input", f"the name {SHOWN!r} is reserved") from None


def check_given(definition: Definition, given: Mapping[str, object]) -> None:
    """Validate input before a run starts.

    Values that contain ``${ … }`` are not yet known and are checked by name only.

    Raises:
        InvalidInput: a value is missing, undeclared or does not match its declaration.
    """
    computed = [name for name, value in given.items() if b"${" in _encode(value)]
    values = checked({name: value for name, value in given.items() if name not in computed}, "input")
    assert isinstance(values, dict)  # the argument was a dict
    _complete(definition, values, computed)


def with_run_options(new: NewRun, options: Mapping[str, Any]) -> NewRun:
    """Validate `options`, set them on the run, and return the run.

    Raises:
        InvalidInput: an option is unknown or invalid.
    """
    for key, value in options.items():
        if key not in OPTIONS and key != LINEAGE:
            raise InvalidInput(key, f"unknown run option; valid options: {', '.join(OPTIONS)}")
        if value is None:
            continue
        if key == "priority":
            new.priority = check_integer(key, value, -(1 << 31), 1 << 31)
        elif key == "tenant":
            new.tenant = check_name(key, value) or DEFAULT_TENANT
        elif key == "traceparent":
            new.traceparent = check_name(key, value)
        elif key == "max_cost":
            new.max_cost = check_max_cost(value)
        elif key == LINEAGE:
            new.lineage = check_lineage(value)
        elif key == "callback":
            new.callback = address(key, value)
        else:
            new.idempotency_key = check_name(key, value)
    return new


def _mismatches(declaration: Mapping[str, Any], value: JsonValue) -> list[str]:
    """Return what is wrong with a value. The validator cannot be interrupted, so its work is limited beforehand."""
    size_bytes = len(_encode(value))
    items = declaration.get("items")
    while isinstance(items, dict):
        options = items.get("enum", ())
        if len(options) * size_bytes > _MAX_COMPARISONS and not all(isinstance(option, str) for option in options):
            return [f"it is too long to compare each item with {len(options):,} allowed values"]
        items = items.get("items")
    check = validator(declaration)
    if check.is_valid(value):
        return []
    if size_bytes * len(_encode(declaration)) > _MAX_EXPLAINED:
        return ["it does not match its declaration"]
    return [error.message for error in check.iter_errors(value)]


def _complete(definition: Definition, values: dict[str, JsonValue], computed: Collection[str] = ()) -> None:
    """Fill in defaults and validate `values` in place. Names in `computed` only need to be declared."""
    declared = definition.input
    wrong = [(name, f"{name!r} is not declared") for name in (*values, *computed) if name not in declared]
    for name, declaration in declared.items():
        if name in computed:
            continue
        if name not in values:
            if "default" not in declaration:
                wrong.append((name, f"{name!r} is missing"))
                continue
            values[name] = checked(declaration["default"], "input")
        wrong += [(name, f"{name!r}: {reason}") for reason in _mismatches(declaration, values[name])]
    if wrong:
        known = f"; {definition.name!r} takes {', '.join(declared) or 'no input'}"
        error = InvalidInput("input", "; ".join(reason for _, reason in wrong) + known)
        error.wrong = [(_pointer(name), reason[:_MAX_REASON_CHARS]) for name, reason in wrong[:_MAX_WRONG_VALUES]]
        raise error


def _pointer(name: str) -> str:
    """Return the JSON Pointer of an input in a request that starts a run."""
    return "/input/" + name.replace("~", "~0").replace("/", "~1")
