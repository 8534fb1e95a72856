"""Validate a definition against the JSON Schema and turn the schema errors into readable findings."""

from collections.abc import Mapping
from itertools import islice
from typing import Any, Final, NoReturn, Protocol

from wsaios.definitions.workflow.definition import WORK
from wsaios.definitions.workflow.finding import MAX_FINDINGS, Finding, Findings, Path, quoted
from wsaios.definitions.workflow.schema import NAME, REQUIRES, SCHEMA, STEP_ID
from wsaios.kernel.codec.json_errors import json_type_name
from wsaios.kernel.errors import MissingExtra
from wsaios.kernel.reports.views import amount

_TYPES: Final = {
    "string": "a string",
    "integer": "an integer",
    "number": "a number",
    "boolean": "true or false",
    "array": "a list",
    "object": "a mapping",
    "null": "null",
}
_BOUNDS: Final = {
    "minimum": "must be at least {}",
    "maximum": "must be at most {}",
}
_PATTERNS: Final = {
    NAME: "must begin with a letter, digit or _ and consist of at most 100 letters, digits, -, _ and .",
    STEP_ID: "must begin with a letter or _ and consist of at most 100 letters, digits, - and _",
}
_UNITS: Final = "unit names consist of letters, digits and _, such as gpu or tokens; {} are counted automatically"
_NAMING_RULES: Final = {
    "input": "input names consist of letters, digits and _, and must not begin with a digit",
    "env": "variable names consist of letters, digits and _, and must not begin with a digit",
    "resources": _UNITS.format("tasks"),
    "costs": _UNITS.format("requests"),
}
_FOREIGN_FIELDS: Final = {
    "retries": "max_attempts",
    "attempts": "max_attempts",
    "timeout": "timeout_s",
    "needs": "depends_on",
    "if": "when",
    "name": "id",
    "with": "args",
    "uses": "handler",
    "run": "command",
}
"""Field names from other workflow systems, mapped to their equivalents here."""
_COUNTS: Final = {
    "minLength": ("least", "character"),
    "maxLength": ("most", "character"),
    "minItems": ("least", "element"),
    "maxItems": ("most", "element"),
}


class Validator(Protocol):
    """A compiled schema."""

    def is_valid(self, instance: Any) -> bool:
        """Return whether the value matches the schema."""

    def iter_errors(self, instance: Any) -> Any:
        """Yield every violation of the schema."""


class TooDeep(Exception):
    """`check_shape` has found an invalid field that is nested too deeply to be described."""


def check_shape(value: Any, findings: Findings) -> bool:
    """Return whether `value` matches the schema, and add each violation to `findings`."""
    schema = validator(SCHEMA)
    if schema.is_valid(value):
        return True
    if not isinstance(value, dict):
        findings.append(Finding((), "type", f"a definition must be a mapping, not {_type_name(value)}"))
        return False
    try:
        errors = iter(schema.iter_errors(value))
    except ValueError as too_deep:
        # The validator copies the wrong part into its error, and has a limit of its own for the depth of that copy.
        raise TooDeep from too_deep
    for error in islice(errors, MAX_FINDINGS):
        findings.extend(_findings_for(error, value, findings))
    if next(errors, None) is not None:
        message = f"more fields are invalid; only the first {MAX_FINDINGS:,} are reported"
        findings.append(Finding((), "limit", message))
    return False


def validator(schema: Mapping[str, Any]) -> Validator:
    """Compile a JSON Schema.

    Raises:
        MissingExtra: jsonschema-rs is not installed.
    """
    try:
        from jsonschema_rs import Draft202012Validator  # noqa: PLC0415  # an optional dependency
    except ImportError as error:
        raise MissingExtra("jsonschema-rs, which checks definitions,", "workflows") from error
    made: Validator = Draft202012Validator(dict(schema), retriever=_refuse_reference)
    return made


def _refuse_reference(_uri: str) -> NoReturn:
    # A definition may come over the network, so its declarations must not make the scheduler read a file or a URL.
    raise ValueError("$ref can refer only to a part of the same schema")


def _requirement(field: str, step: dict[str, Any]) -> str:
    message = f"{field} requires {' and '.join(REQUIRES[field])}"
    if "model" in step and field in {"prompt", "system", "params", "schema"}:
        return f"{message}; for a single call, put it under args"
    return message


def _findings_for(error: Any, document: Any, findings: Findings) -> list[Finding]:
    path: Path = tuple(error.instance_path)
    kind = error.kind.name
    detail = error.kind.value
    value = _at(document, path)
    last = str(path[-1]) if path else "definition"
    if kind == "additionalProperties":
        known = _properties(error.schema_path)
        return [_unknown(path, name, known, findings) for name in detail]
    if "dependentRequired" in error.schema_path:
        alone = [field for field, needed in REQUIRES.items() if field in value and not value.keys() >= {*needed}]
        return [Finding((*path, field), "type", _requirement(field, value), field, at_key=True) for field in alone]
    if kind == "required":
        name = str(detail)
        return [Finding(path, "missing-field", f"{_describe(path, document)} needs {name!r}", name)]
    if kind == "oneOf":
        return _no_work(path, value, document)
    if kind == "propertyNames":
        return [Finding(path, "type", _NAMING_RULES.get(last, _NAMING_RULES["input"]), last)]
    return [Finding(path, "type", f"{_field(path)} {_explain(kind, error, value)}", last)]


def _unknown(path: Path, name: str, known: list[str], findings: Findings) -> Finding:
    message = f"unknown field {name!r}"
    if name in {"split", "split_at"} and "model" in known:
        message += "; a step cannot send a text in parts, but `wsaios batch run --split CHARS` can"
        return Finding((*path, name), "unknown-field", message, name, at_key=True)
    equivalent = _FOREIGN_FIELDS.get(name, "")
    suggestion = equivalent if equivalent in known else findings.suggest(name, known)
    return Finding((*path, name), "unknown-field", message, name, suggestion, at_key=True)


def _no_work(path: Path, step: Any, document: Any) -> list[Finding]:
    if not isinstance(step, dict):
        return []
    given = [name for name in WORK if name in step]
    what = _describe(path, document)
    if not given:
        return [
            Finding(path, "missing-field", f"{what} needs one of handler, http, model, command, workflow or wait_for")
        ]
    message = f"{what} has {' and '.join(given)}; keep only one of them"
    return [Finding((*path, given[1]), "type", message, given[1], at_key=True)]


def _field(path: Path) -> str:
    """Describe the last element of a path: a field name or a list position."""
    last = path[-1] if path else "definition"
    if isinstance(last, str):
        return repr(last)
    what = "step" if path[:-1] == ("steps",) else f"element of {path[-2]!r}"
    return f"{what} number {last + 1}"


def _explain(kind: str, error: Any, value: Any) -> str:
    if kind in _BOUNDS:
        return _BOUNDS[kind].format(f"{error.kind.limit:,}")
    if kind in _COUNTS:
        side, noun = _COUNTS[kind]
        return f"must have at {side} {amount(error.kind.limit, noun)}"
    if kind == "type":
        wanted = " or ".join(_TYPES.get(type_name, type_name) for type_name in error.kind.types)
        return f"must be {wanted}, not {_type_name(value)}"
    if kind in {"enum", "anyOf"}:
        options = (
            ", ".join(map(str, error.kind.options)) if kind == "enum" else f"{', '.join(_TYPES)} or a list of them"
        )
        return f"must be one of {options}, not {quoted(value)}"
    if kind == "pattern":
        return f"{_PATTERNS[error.kind.pattern]}, not {quoted(value)}"
    return "contains a duplicate element" if kind == "uniqueItems" else str(error.message)


def _type_name(value: Any) -> str:
    return {"an array": "a list", "an object": "a mapping"}.get(name := json_type_name(value), name)


def _describe(path: Path, document: Any) -> str:
    """Describe the element at `path` for use in a message."""
    if not path:
        return "a definition"
    if path[0] == "steps" and len(path) > 1:
        step = _at(document, path[:2])
        name = step.get("id") if isinstance(step, dict) else None
        named = f"step {name!r}" if isinstance(name, str) else f"step number {int(path[1]) + 1}"
        return named if len(path) == 2 else f"{path[-1]} of {named}"  # noqa: PLR2004  # ("steps", number)
    return repr(path[-1])


def _at(document: Any, path: Path) -> Any:
    for part in path:
        document = document[part]
    return document


def _properties(schema_path: list[Any]) -> list[str]:
    part: Any = SCHEMA
    for name in schema_path[:-1]:
        part = part[name] if not isinstance(part, dict) or name in part else SCHEMA
    return list(part.get("properties", ())) if isinstance(part, dict) else []
