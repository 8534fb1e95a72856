"""Name the parts of an answer below its own fields: those of nested objects, and those of a list's items."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option
from wsaios.kernel.value_type import ANY, FieldPath, ValueType
from wsaios.tables.formats.header import wanted_names

WHOLE_ANSWER: Final = "result"
"""The name by which an option refers to an answer that has no fields."""
_ITEM: Final = "item"
"""The column for the items of an answer that is a list itself."""


class Part(NamedTuple):
    """A part of a value, with its dotted name."""

    name: str
    path: FieldPath
    type: ValueType


def parts_of(answer: ValueType | None, fields: Sequence[str] = ()) -> list[Part]:
    """Return an answer's `fields`, whether or not its type has them, and then those of its nested objects."""
    answer = answer or ANY
    own = [Part(name, (name,), answer.fields.get(name, ANY)) for name in fields]
    return own + [Part(".".join(path), path, part_type) for path, part_type in answer.nested() if path[1:]]


def part_named(name: str, parts: Sequence[Part]) -> Part | None:
    """Return the first part of this name, which may differ in letter case or spaces."""
    spelled = next(iter(wanted_names(dict.fromkeys(part.name for part in parts), [name])), name)
    return next((part for part in parts if part.name == spelled), None)


def nested_parts(answer: ValueType | None) -> list[Part]:
    """Return the fields of nested objects that get a column: all that are no objects with fields themselves."""
    return [part for part in parts_of(answer) if not part.type.fields]


def item_parts(answer: ValueType | None, path: FieldPath) -> list[Part]:
    """Return the item of the list at `path`, and then its fields. Their paths start at the item."""
    list_type = answer or ANY
    for key in path:
        list_type = list_type.fields.get(key, ANY)
    item_type = list_type.items or ANY
    name = ".".join(path) or _ITEM
    inner = ((inner_path, part_type) for inner_path, part_type in item_type.nested() if not part_type.fields)
    fields = [Part(".".join((name, *inner_path)), inner_path, part_type) for inner_path, part_type in inner]
    return [Part(name, (), item_type), *fields]


def list_to_explode(name: str, answer: ValueType | None, fields: Sequence[str]) -> FieldPath:
    """Return the path of the list that the option `explode` names. Raises `InvalidInput` if it names none."""
    if answer is None:
        reason = "applies only to results that have a schema; give " + option("fields") + " or " + option("schema")
        raise InvalidInput(option("explode"), reason, code="no_effect")
    parts = parts_of(answer, fields) or [Part(WHOLE_ANSWER, (), answer)]
    lists = [part for part in parts if part.type.kind in {"array", "json", ANY.kind} and not part.type.is_decimal]
    if (part := part_named(name, lists)) is None:
        others = f"the lists are {listed(part.name for part in lists)}" if lists else "they have none"
        raise InvalidInput(option("explode"), f"the results have no list {name!r}; {others}")
    return part.path
