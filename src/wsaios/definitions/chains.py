"""Refuse a chain in which a stage cannot use the answers of the model before it."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from wsaios.definitions.batch_definitions import Specs
from wsaios.definitions.labels import labels_in
from wsaios.definitions.model_inputs import GENERATION_ARGUMENTS
from wsaios.definitions.rendering import RESULT
from wsaios.definitions.template import path_from, template_of
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.models.model_kinds import EMBEDDING_MODEL
from wsaios.kernel.tasks.stage import stage_names
from wsaios.kernel.tasks.task import HandlerSpec, kind_of

_TYPES: Final[dict[type, str]] = {str: "string", dict: "object", list: "array"}
_MAX_DEPTH: Final = 4


class _Answer(msgspec.Struct, frozen=True):
    """One form that an answer can have: its JSON type, and an object's declared and required fields."""

    kind: str
    fields: frozenset[str] = frozenset()
    required: frozenset[str] = frozenset()


_TEXT: Final = "text", (_Answer("string"),)
_VECTOR: Final = "a vector", (_Answer("array"),)
_RESPONSE: Final = "a whole response", (_Answer("object"),)
_Answers = tuple[str, tuple[_Answer, ...]]
"""A description of a model's answers, and their forms; none if they are not known."""


class Chain:
    """Checks that each handler in `names` can accept the result of the previous one.

    Only the results of models can be checked, because what a function returns is not known. `prompts` has the templates
    of later stages, by `stage_names`. The constructor runs the checks that do not depend on a row. A failed check
    raises `InvalidInput`, which names `field` and says what to change.
    """

    def __init__(self, field: str, names: Sequence[str], specs: Specs, prompts: Mapping[str, str]) -> None:
        self._field = field
        self._specs = specs
        self._names = names
        self._checked: object = ()
        self._templates = [None, *map(prompts.get, stage_names(names[1:]))]
        for name, template in zip(names, self._templates, strict=True):
            if template and (kind := kind_of(specs(name))) is not None and kind.only_whole_requests:
                raise InvalidInput(field, f"{name} is {kind.noun}, which takes a whole request and no template")
        for position in range(2, len(names)):
            self._check(position, {})

    def check_answer(self, arguments: Mapping[str, Any]) -> None:
        """Check the answer that the first handler gives to these arguments, which may have their own schema."""
        asked = [arguments.keys() == {"url", "body"}, arguments.get("schema", ...)]
        if len(self._names) > 1 and asked != self._checked:
            self._check(1, arguments)
            self._checked = asked

    def _check(self, position: int, arguments: Mapping[str, Any]) -> None:
        before, after = self._names[position - 1 : position + 1]
        what, forms = _answers(self._specs(before), arguments)
        if not forms:
            return
        if template := self._templates[position]:
            for placeholder in template_of(template).columns:
                path = path_from(RESULT, placeholder)
                if path and not any(_has(form, path[0]) for form in forms):
                    reason = f"{before} answers with {what}, so {{{placeholder}}} in the prompt of {after} has no value"
                    raise InvalidInput(
                        self._field, f"{reason}; use {{result}}, or give {before} a schema with that field"
                    )
        elif (spec := self._specs(after)) is not None and not any(_takes(spec, form) for form in forms):
            remedy = "put a function between them that converts the answer"
            if spec.model is not None and not spec.model.kind.only_whole_requests:
                option = f"{self._field}-prompt" if self._field.startswith("-") else "then_prompt"
                remedy = f"give it a template with {option}, or {remedy}"
            raise InvalidInput(
                self._field, f"{before} answers with {what}, but {after} takes {_wanted(spec)}; {remedy}"
            )


def _answers(spec: HandlerSpec | None, arguments: Mapping[str, Any]) -> _Answers:
    if spec is None or spec.model is None:
        return "", ()
    schema = arguments.get("schema", spec.model.schema)
    if arguments.keys() == {"url", "body"}:
        return _RESPONSE
    if not spec.model.kind.writes_text and labels_in(schema) is None:
        return _VECTOR if spec.model.kind is EMBEDDING_MODEL else ("", ())
    if not isinstance(schema, dict):
        return _TEXT
    forms = _forms(schema, schema, _MAX_DEPTH)
    fields = ", ".join(sorted({name for form in forms for name in form.fields}))
    return f"the JSON of its schema{f' ({fields:.200})' if fields else ''}", forms


def _has(answer: _Answer, key: str) -> bool:
    """Return whether an answer can have this key or index. An object that declares no fields may have any."""
    if answer.kind == "array":
        return key.removeprefix("-").isdigit()
    return answer.kind == "object" and (not answer.fields or key in answer.fields)


def _forms(schema: object, root: dict[str, Any], depth: int) -> tuple[_Answer, ...]:
    """Return the forms that a JSON Schema allows, or none if they cannot be told. It need not be valid."""
    if not isinstance(schema, dict) or not depth:
        return ()
    if reference := schema.get("$ref"):
        target: object = root
        for key in str(reference).split("/")[1:]:
            target = target.get(key) if isinstance(target, dict) else None
        return _forms(target, root, depth - 1)
    if isinstance(options := schema.get("anyOf", schema.get("oneOf", schema.get("allOf"))), list):
        alternatives = (
            [_forms(alternative, root, depth - 1) for alternative in options] if "properties" not in schema else []
        )
        return tuple(form for forms in alternatives for form in forms) if all(alternatives) else ()
    kinds = schema.get("type", "object" if "properties" in schema else None)
    if kinds is None:
        values = [schema["const"]] if "const" in schema else schema.get("enum")
        kinds = [_TYPES.get(type(value), "other") for value in values] if isinstance(values, list) else []
    required = _names(schema.get("required"))
    fields = _names(schema.get("properties")) | required
    return tuple(_Answer(str(kind), fields, required) for kind in (kinds if isinstance(kinds, list) else [kinds]))


def _names(value: object) -> frozenset[str]:
    return frozenset(map(str, value)) if isinstance(value, list | dict) else frozenset()


def _takes(handler: HandlerSpec, answer: _Answer) -> bool:
    is_object = answer.kind == "object"
    if handler.model is None:
        if handler.batched is not False or len(handler.required or handler.accepts or ()) == 1:
            return True
        # Otherwise the answer's fields are passed by name. An object that declares none may have any.
        has_required = not answer.fields or answer.fields.issuperset(handler.required)
        return is_object and has_required and (handler.accepts is None or answer.required <= handler.accepts)
    kind = handler.model.kind
    if not is_object:
        return answer.kind == "string" and not kind.only_whole_requests
    if answer.fields == {"url", "body"}:
        return True
    if not kind.writes_text:
        return kind.input_name in answer.fields and not kind.only_whole_requests
    return not answer.fields.isdisjoint({"prompt", "messages"}) and answer.required.issubset(GENERATION_ARGUMENTS)


def _wanted(handler: HandlerSpec) -> str:
    if handler.model is None:
        names = ", ".join(sorted(handler.accepts or handler.required))
        return f"the arguments {names}" if names else "no single argument"
    kind = handler.model.kind
    if kind.only_whole_requests:
        return f"only whole requests to {kind.urls[0]}"
    fields = "`prompt` or `messages` and no fields of its own" if kind.writes_text else f"`{kind.input_name}`"
    return f"text, or an object with {fields}"
