"""Describe a value by its traits, so that a check of one value can stand for all values that are like it."""

from collections.abc import Collection, Hashable
from functools import lru_cache
from typing import Any, Final

from wsaios.kernel.codec.records import field_names, field_value, fields_set, fields_with_own_form

_SCALARS: Final = frozenset({str, int, float, bool, type(None)})
_CONTAINERS: Final = (dict, list, tuple, set, frozenset)


def traits_of(value: object) -> set[Hashable]:
    """Return the types that a value holds in each place, and whether each field is set and has its default.

    The items of a container share one place, so a longer list of the same records has no further traits.
    The traits hold no values, and finding them runs no validator.
    """
    traits: set[Hashable] = set()
    _add_items((value,), None, traits)
    return traits


def _add_items(items: Collection[Any], place: Hashable, traits: set[Hashable]) -> None:
    """Add the traits of all values in one place. They are examined by type, and records by field, for speed."""
    kind: Any
    for kind in set(map(type, items)):
        traits.add((place, kind))
        if kind in _SCALARS:
            continue
        # Each object is taken once. Otherwise references back to a parent would multiply at every level.
        values = list({id(item): item for item in items if type(item) is kind}.values())
        if issubclass(kind, dict):
            _add_items([part for value in values for part in value.values()], (place, kind), traits)
        elif issubclass(kind, _CONTAINERS):
            _add_items([part for value in values for part in value], (place, kind), traits)
        elif (names := field_names(kind)) is not None:
            _add_fields(kind, names.values(), values, traits)


def _add_fields(kind: Any, names: Collection[str], records: list[Any], traits: set[Hashable]) -> None:
    set_fields = {frozenset(fields_set(record) or ()) for record in records}
    for name in names:
        field = (kind, name)
        parts = [field_value(record, name) for record in records]
        default = _defaults(kind).get(name)
        traits.update((field, "set", name in given) for given in set_fields)
        traits.update((field, "default", answer) for answer in {_is_default(part, default) for part in parts})
        if name in fields_with_own_form(kind):
            # Such a field may refer back to its record.
            traits.update((field, part_kind) for part_kind in set(map(type, parts)))
        else:
            _add_items(parts, field, traits)
    if hasattr(kind, "__pydantic_private__"):
        _add_undeclared(kind, records, traits)


def _add_undeclared(kind: Any, records: list[Any], traits: set[Hashable]) -> None:
    """Add the traits of the extra fields and private attributes of pydantic's models."""
    extra = [part for record in records if record.__pydantic_extra__ for part in record.__pydantic_extra__.values()]
    _add_items(extra, (kind, "extra fields"), traits)
    for name, attribute in kind.__private_attributes__.items():
        for record in records:
            part = record.__pydantic_private__.get(name)
            part_kind: type = type(part)
            traits.add((kind, name, part_kind, _is_default(part, attribute.default)))


def _is_default(value: Any, default: object) -> bool:
    """Return whether a field has its default. An empty container counts as one, since it comes from a factory."""
    if type(value) in _SCALARS:
        return type(value) is type(default) and bool(value == default)
    return value is default or (type(value) in _CONTAINERS and not value)


@lru_cache(maxsize=1024)
def _defaults(kind: Any) -> dict[str, object]:
    """Return the defaults of a model of pydantic by field. Other records write every field, so none matters."""
    fields = kind.model_fields if hasattr(kind, "model_fields") else getattr(kind, "__fields__", {})
    return {name: field.default for name, field in fields.items()}
