"""Refuse a chain in which a handler cannot take the answers of the model before it."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Any, Final

import msgspec

from wsaios.engines.invoke.handlers import Handler, Handlers
from wsaios.inference.formats.requests import is_request
from wsaios.inference.serving.handler import ServedModel
from wsaios.inference.weights import MINILM
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.task import MODEL
from wsaios.scheduler.planning.model_inputs import GENERATION_ARGUMENTS

_TYPES: Final[dict[type, str]] = {str: "string", dict: "object"}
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


def check_chain(
    field: str, handlers: Handlers, names: Sequence[str], rows: Iterable[Mapping[str, Any]] = ({},)
) -> None:
    """Check that each handler in `names` can take what the one before it returns, as far as that is known.

    What a function returns is not known. `rows` are the first handler's arguments, which may have their own schema.

    Raises:
        InvalidInput: names `field`, both handlers and the remedy.
    """
    for at, (before, after) in enumerate(pairwise(map(handlers.get, names))):
        if before is None or after is None:
            continue
        for what, forms in _answers(before, ({},) if at else rows):
            if forms and not any(_takes(after, each) for each in forms):
                reason = f"{before.name} answers with {what}, but {after.name} takes {_wanted(after)}"
                raise InvalidInput(field, f"{reason}; put a function between them that converts the answer")


def _embeds(handler: Handler) -> bool | None:
    """Return whether a model computes vectors; None for a function."""
    if isinstance(handler.function, ServedModel):
        return handler.function.embeds
    return True if handler.name == MODEL + MINILM else None


def _answers(handler: Handler, rows: Iterable[Mapping[str, Any]]) -> Iterator[_Answers]:
    model = handler.function
    if not isinstance(model, ServedModel):
        yield from [_VECTOR] if _embeds(handler) else []
        return
    previous: object = None
    for row in rows:
        schema = row.get("schema", model.config.schema)
        if is_request(row):
            yield _RESPONSE
        elif model.embeds:
            yield _VECTOR
        elif not isinstance(schema, dict):
            yield _TEXT
        elif schema != previous:
            previous, forms = schema, _forms(schema, schema, _MAX_DEPTH)
            fields = ", ".join(sorted({name for each in forms for name in each.fields}))
            yield f"the JSON of its schema{f' ({fields:.200})' if fields else ''}", forms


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
        found = [_forms(each, root, depth - 1) for each in options] if "properties" not in schema else []
        return tuple(form for each in found for form in each) if all(found) else ()
    kinds = schema.get("type", "object" if "properties" in schema else None)
    if kinds is None:
        values = [schema["const"]] if "const" in schema else schema.get("enum")
        kinds = [_TYPES.get(type(each), "other") for each in values] if isinstance(values, list) else []
    required = _names(schema.get("required"))
    fields = _names(schema.get("properties")) | required
    return tuple(_Answer(str(kind), fields, required) for kind in (kinds if isinstance(kinds, list) else [kinds]))


def _names(value: object) -> frozenset[str]:
    return frozenset(map(str, value)) if isinstance(value, list | dict) else frozenset()


def _takes(handler: Handler, answer: _Answer) -> bool:
    embeds, is_object = _embeds(handler), answer.kind == "object"
    if embeds is None:
        if handler.batched or len(handler.required or handler.accepts or ()) == 1:
            return True
        # Otherwise the answer's fields are passed by name. An object that declares none may have any.
        has_required = not answer.fields or answer.fields.issuperset(handler.required)
        return is_object and has_required and (handler.accepts is None or answer.required <= handler.accepts)
    if not is_object:
        return answer.kind == "string"
    if answer.fields == {"url", "body"}:
        return True
    if embeds:
        return "text" in answer.fields
    return not answer.fields.isdisjoint({"prompt", "messages"}) and answer.required.issubset(GENERATION_ARGUMENTS)


def _wanted(handler: Handler) -> str:
    embeds = _embeds(handler)
    if embeds is None:
        names = ", ".join(sorted(handler.accepts or handler.required))
        return f"the arguments {names}" if names else "no single argument"
    return f"text, or an object with {'`text`' if embeds else '`prompt` or `messages` and no fields of its own'}"
