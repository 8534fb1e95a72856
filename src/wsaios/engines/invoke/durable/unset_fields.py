"""Warn when a model in a step's result or in an event comes back with fields set that were unset.

A field is named by its place, such as ``.items[...].city``. The places of a value are counted, not paired one by one,
because a validator may reorder or drop the items of a list.
"""

import logging
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any, Final

from wsaios.engines.invoke.warned import should_warn
from wsaios.kernel.codec.hints import Hint
from wsaios.kernel.codec.records import ROOT, SCALARS, field_names, field_value, fields_set

_ITEM: Final = "[...]"
_MESSAGE: Final = (
    "in %s, the unset field %s counts as set, so exclude_unset keeps it; avoid sets of models, and serializers or "
    "validators that rearrange them"
)


def unset_in(value: Any) -> Counter[str]:
    """Count the unset fields of the models in a value, by place."""
    try:
        return Counter(place for place, is_set in _model_fields(value, "") if not is_set)
    except RecursionError:  # a field that a model's serializer leaves out may refer back to its model
        return Counter()


def unset_in_hint(hint: Hint, plain: Any, place: str = "") -> Counter[str]:
    """Count the unset fields that a hint names in the JSON value `plain`, by place."""
    places = Counter(f"{place}.{key}" for key in hint.unset)
    if ROOT in hint.fields:
        places.update(unset_in_hint(hint.fields[ROOT], plain, f"{place}.{ROOT}"))
    elif hint.items and isinstance(plain, dict | list):
        for item_hint, item in zip(hint.items, plain.values() if isinstance(plain, dict) else plain, strict=False):
            places.update(unset_in_hint(item_hint, item, place + _ITEM))
    elif isinstance(plain, dict):
        for key in hint.fields.keys() & plain.keys():
            places.update(unset_in_hint(hint.fields[key], plain[key], f"{place}.{key}"))
    return places


def now_set(unset: Counter[str], back: Any) -> list[str]:
    """Return those of the `unset` places at which a model in `back` has its field set."""
    missing = unset - unset_in(back) if unset else unset
    if not missing:
        return []
    try:
        return sorted(missing.keys() & {place for place, is_set in _model_fields(back, "") if is_set})
    except RecursionError:
        return []


def warn_of_set_fields(source: str, places: Iterable[str]) -> None:
    """Log each place of a step's result or an event, once in this process."""
    for place in places:
        if should_warn("set fields", source, place):
            logging.getLogger("wsaios").warning(_MESSAGE, source, place.removeprefix("."))


def _model_fields(value: Any, place: str) -> Iterator[tuple[str, bool]]:
    """Yield the place of each field of each model in a value, and whether it is set."""
    kind: Any = type(value)
    if isinstance(value, dict | list | tuple | set | frozenset):
        for item in value.values() if isinstance(value, dict) else value:
            if type(item) not in SCALARS:
                yield from _model_fields(item, place + _ITEM)
    elif (names := field_names(kind)) is not None:
        given = fields_set(value)
        for key, name in names.items():
            if given is not None:
                yield f"{place}.{key}", name in given
            if type(field := field_value(value, name)) not in SCALARS:
                yield from _model_fields(field, f"{place}.{key}")
