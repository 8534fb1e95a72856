"""Find the workers whose models lack fields that a call sets. The models differ during a rolling deploy."""

from collections.abc import Sequence
from typing import Any, Final

import msgspec

from wsaios.engines.remote.capacity import Capacity
from wsaios.kernel.codec.hints import NO_HINT, Hint, decode_hints
from wsaios.kernel.codec.records import ROOT
from wsaios.kernel.ports.engine import Work

Schema = dict[str, Any]
_JSON_TYPES: Final[dict[type, str]] = {dict: "object", list: "array"}


def worse_versions(work: Work, workers: Sequence[Capacity]) -> frozenset[str]:
    """Return the ids of the workers whose handler would lose or miss more fields than that of another worker."""
    schemas = {worker.worker: worker.registration.handlers[work.handler].schema for worker in workers}
    versions: list[Schema] = []
    for schema in schemas.values():
        if schema not in versions:
            versions.append(schema)
    try:
        counts = [_Version(schema).misfits_of(work) for schema in versions]
    except ValueError, TypeError, AttributeError, RecursionError:
        # The payload is not an object, or the user has given the handler a schema of another form.
        return frozenset()
    return frozenset(worker for worker, schema in schemas.items() if counts[versions.index(schema)] > min(counts))


class _Version:
    """One version of a handler, as the JSON Schema of its arguments shows it."""

    def __init__(self, schema: Schema) -> None:
        self._parameters = schema.get("properties", {})
        self._definitions = schema.get("$defs", {})

    def misfits_of(self, work: Work) -> int:
        """Count the fields that the call sets and this version lacks, and those that it requires and the call lacks."""
        count = 0
        for attempt in work.attempts:
            hints = decode_hints(attempt.hints).fields
            for name, value in msgspec.json.decode(attempt.payload, type=dict).items():
                count += self._misfits(value, self._parameters.get(name), hints.get(name, NO_HINT))
        return count

    def _misfits(self, value: Any, schema: object, hint: Hint) -> int:
        kind = _JSON_TYPES.get(type(value))
        if kind is None:
            return 0
        hint = hint.fields.get(ROOT, hint)
        options = [option for option in self._options(schema) if option.get("type", kind) == kind]
        own = [option for option in options if _is_own_class(option, value, hint)]
        return min((self._misfits_in(value, option, hint) for option in own or options), default=0)

    def _misfits_in(self, value: Any, schema: Schema, hint: Hint) -> int:
        if isinstance(value, dict) and "properties" in schema:
            fields = schema["properties"]
            lost = value.keys() - fields.keys() - set(hint.unset)
            missing = set(schema.get("required", ())) - value.keys()
            inner = (self._misfits(item, fields.get(key), hint.fields.get(key, NO_HINT)) for key, item in value.items())
            return len(lost) + len(missing) + sum(inner)
        items = list(value.values()) if isinstance(value, dict) else value
        hints = hint.items if len(hint.items) == len(items) else [NO_HINT] * len(items)
        any_item = {"anyOf": [schema.get("items"), schema.get("additionalProperties"), *schema.get("prefixItems", ())]}
        return sum(self._misfits(item, any_item, item_hint) for item, item_hint in zip(items, hints, strict=True))

    def _options(self, schema: object) -> list[Schema]:
        """Return the alternatives of a union, or else the schema alone, with references resolved."""
        if not (isinstance(schema, dict) and schema):
            return []
        if "$ref" in schema:
            return self._options(self._definitions.get(schema["$ref"].rpartition("/")[2]))
        if members := schema.get("anyOf") or schema.get("oneOf"):
            return [option for member in members for option in self._options(member)]
        return [schema]


def _is_own_class(schema: Schema, value: Any, hint: Hint) -> bool:
    """Return whether a union's alternative has the name of the value's class or, for a plain dict, its tag."""
    if hint.name:
        return schema.get("title") == hint.name.rpartition(".")[2]
    tags = {key: field["const"] for key, field in schema.get("properties", {}).items() if "const" in field}
    return bool(tags) and all(value.get(key) == tag for key, tag in tags.items())
