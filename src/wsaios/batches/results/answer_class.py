"""Apply a pydantic class to finished answers: check their types, fill in defaults, and run its validators.

This happens in the caller, after the answers are stored. A validator is code, so it cannot travel to a service, and a
stricter class must not make anyone pay for an answer again.

Pydantic has no way to validate without a class's validators. So the types are checked, and the defaults found, with a
copy of the class's core schema that lacks them. Pydantic documents that schema under `pydantic_core.core_schema`.

Skipping the validators also skips the check of any field that they might convert. In a dataclass, a `TypedDict` or a
`Struct`, fields of the types `datetime` and `time` aren't checked.
"""

from functools import partial
from typing import Any, Final

import msgspec

from wsaios.definitions.json_schema import shortened
from wsaios.kernel.tasks.task import Failure
from wsaios.tables.output.table import answer_in, is_message

_SHOWN_ERRORS: Final = 3
_FUNCTIONS: Final = frozenset({"function-before", "function-after", "function-wrap", "function-plain"})
_LIBRARIES: Final = frozenset({"pydantic", "pydantic_core", "pydantic_extra_types", "ipaddress"})
"""The modules whose functions check pydantic's own types."""
_NO_SCHEMAS: Final = frozenset({"default", "metadata", "serialization", "config", "expected", "members", "function"})
"""The keys of a core schema whose values are not schemas, and may hold anything."""


def is_pydantic_class(schema: object) -> bool:
    """Return whether a schema is a model or a dataclass of pydantic 2."""
    return isinstance(schema, type) and hasattr(schema, "__pydantic_core_schema__")


class _StandIn:
    """Takes the place of one of the user's classes, so that none of its code runs."""

    __original__: Any


class AnswerClass:
    """A pydantic class for the answers of a batch. Its validators run only with `validate`."""

    def __init__(self, kind: Any, *, validate: bool) -> None:
        import pydantic  # noqa: PLC0415  # no dependency, but the class has loaded it
        import pydantic_core  # noqa: PLC0415  # the same

        self._core = pydantic_core
        self.name = kind.__name__
        adapter = pydantic.TypeAdapter(kind)
        if hasattr(adapter, "rebuild"):  # since pydantic 2.10
            adapter.rebuild()  # a class with `defer_build` has no core schema yet
        self._types = pydantic_core.SchemaValidator(self._without_validators(adapter.core_schema))
        self._whole = adapter if validate else None

    def apply(self, result: Any) -> tuple[Any, Failure | None]:
        """Return a result with its defaults, or else the unchanged result and why the class rejects it."""
        answer = answer_in(result)
        # A strict class takes a date as text only from JSON.
        encoded = msgspec.json.encode(answer)
        if self._whole is not None:
            try:
                self._whole.validate_json(encoded)
            except Exception as error:  # noqa: BLE001  # a validator may raise anything, and all rows are paid for
                return result, self._failure(error)
        try:
            answer = self._with_defaults(answer, self._types.validate_json(encoded))
        except Exception as error:  # noqa: BLE001  # so may a default's factory, which says nothing about the answer
            is_rejected = self._whole is None and isinstance(error, self._core.ValidationError)
            return result, self._failure(error) if is_rejected else None
        return (result | {"content": answer} if is_message(result) else answer), None

    def _failure(self, error: Exception) -> Failure:
        if not isinstance(error, self._core.ValidationError):
            return Failure(type(error).__name__, shortened(str(error)))
        problems = [
            f"{'.'.join(map(str, problem['loc'])) or self.name}: {problem['msg']}"
            for problem in error.errors()[:_SHOWN_ERRORS]
        ]
        return Failure("ValidationError", shortened("; ".join(problems)))

    def _without_validators(self, part: Any) -> Any:
        """Return a copy of a core schema that checks only types and constraints."""
        if isinstance(part, list | tuple):
            return type(part)(map(self._without_validators, part))
        if not isinstance(part, dict):
            return part
        kind = part.get("type")
        if not isinstance(kind, str):  # fields or choices, by name
            return {name: self._without_validators(inner) for name, inner in part.items()}
        copy = {key: inner if key in _NO_SCHEMAS else self._without_validators(inner) for key, inner in part.items()}
        if kind == "default":
            copy["validate_default"] = False  # it may be an instance of a class that has a stand-in
        if _calls_validator(part):
            return _without_function(copy)
        if _is_constraint_after_validator(part) and (first := _first_step(copy)):
            return _replaced(copy, first)
        return self._with_stand_in(copy) if kind in {"model", "dataclass"} else copy

    def _with_stand_in(self, record: dict[str, Any]) -> dict[str, Any]:
        original = record["cls"]
        without_code = {key: inner for key, inner in record.items() if key not in {"post_init", "custom_init", "slots"}}
        return without_code | {"cls": type(original.__name__, (_StandIn,), {"__original__": original})}

    def _with_defaults(self, value: Any, checked: Any) -> Any:
        """Return a part of an answer with the fields that only its `checked` form has. The model's values stay."""
        if isinstance(checked, _StandIn):
            if getattr(checked.__original__, "__pydantic_root_model__", False):
                return self._with_defaults(value, vars(checked)["root"])
            checked = _by_key(checked, value)
        if isinstance(value, list) and isinstance(checked, list | tuple) and len(value) == len(checked):
            return list(map(self._with_defaults, value, checked, strict=True))
        if not (isinstance(value, dict) and isinstance(checked, dict)):
            return value
        kept = {key: self._with_defaults(inner, checked.get(key)) for key, inner in value.items()}
        return kept | {key: self._as_json(inner) for key, inner in checked.items() if _is_added(key, value, checked)}

    def _as_json(self, default: object) -> Any:
        def unknown(value: object) -> object:
            return _by_key(value, {}) if isinstance(value, _StandIn) else str(value)

        return self._core.to_jsonable_python(default, fallback=unknown)


def _calls_validator(part: dict[str, Any]) -> bool:
    """Return whether a core schema calls a function of the user's, and not one that checks pydantic's own types."""
    if part.get("type") not in _FUNCTIONS:
        return False
    function = part["function"]["function"]
    while isinstance(function, partial):
        function = function.func
    module = getattr(function, "__module__", None) or ""
    return module.partition(".")[0] not in _LIBRARIES


def _first_step(part: dict[str, Any]) -> dict[str, Any] | None:
    """Return the core schema whose result this one checks further, or None if it has no such steps."""
    if part["type"] == "chain":
        return dict(part["steps"][0])
    return dict(part["schema"]) if part["type"] == "function-after" else None


def _is_constraint_after_validator(part: dict[str, Any]) -> bool:
    """Return whether a core schema checks what a validator has returned, which is unknown without the validator."""
    first = _first_step(part)
    return first is not None and (_calls_validator(first) or _is_constraint_after_validator(first))


def _without_function(part: dict[str, Any]) -> dict[str, Any]:
    """Return what a core schema with a validator demands without it."""
    if part["type"] == "function-plain":
        return _replaced(part, {"type": "any"})
    # A function that sees a value first may convert it, so a value of another type is no error.
    return _replaced(part, part["schema"] if part["type"] == "function-after" else _lenient(part["schema"]))


def _lenient(part: dict[str, Any]) -> dict[str, Any]:
    """Return a core schema that adds the same defaults, but accepts a value, or a record's fields, of any type."""
    match part["type"]:
        case "model" | "dataclass" | "model-field" | "dataclass-field" | "default":
            return part | {"schema": _lenient(part["schema"])}
        case "model-fields":
            return part | {"fields": {name: _lenient(field) for name, field in part["fields"].items()}}
        case "dataclass-args":
            return part | {"fields": list(map(_lenient, part["fields"]))}
    return {"type": "union", "choices": [part, {"type": "any"}], "mode": "left_to_right"}


def _replaced(part: dict[str, Any], other: dict[str, Any]) -> dict[str, Any]:
    """Return the `other` core schema under the name by which the rest refers to `part`."""
    return other | {"ref": part["ref"]} if "ref" in part else other


def _is_added(key: object, value: dict[str, Any], checked: dict[Any, Any]) -> bool:
    """Return whether a key of a checked object is a default, and not another spelling of one that the answer has."""
    return (
        isinstance(key, str) and key not in value and (isinstance(checked, _Fields) or value.keys() <= checked.keys())
    )


class _Fields(dict[str, Any]):
    """The fields of a record, by their keys in an answer."""


def _by_key(record: _StandIn, answer: object) -> _Fields:
    """Return a record's values under the names or aliases that the answer uses, or else those of the JSON Schema."""
    original = record.__original__
    declared = getattr(original, "model_fields", None) or getattr(original, "__pydantic_fields__", {})
    fields = _Fields()
    for name, value in vars(record).items():
        if name.startswith("__"):
            continue
        alias = getattr(declared.get(name), "validation_alias", None)
        keys = [key for key in (*getattr(alias, "choices", [alias]), name) if isinstance(key, str)]
        fields[next((key for key in keys if isinstance(answer, dict) and key in answer), keys[0])] = value
    return fields
