"""The type that a schema gives to an answer, or to a part of one."""

from collections.abc import Iterator
from typing import Final

import msgspec

FieldPath = tuple[str, ...]
"""The keys that lead to a field of an answer. Its name for users has dots between them."""


class ValueType(msgspec.Struct, frozen=True, omit_defaults=True):
    """A type that does not depend on any table library.

    Attributes:
        kind: ``string``, ``integer``, ``number``, ``boolean``, ``date``, ``null``, ``array`` or ``object``; ``map`` for
            an object with free keys; ``json`` for values of several types; ``any`` if the schema does not say;
            ``vector`` for the numbers of an embedding model.
        fields: The types of an object's named fields.
        items: The type of an array's items, or that of a map's other values if the schema describes them.
        is_labels: Whether it is a list of labels, which a spreadsheet shows as ``a; b``.
        is_decimal: Whether it is a number that may be written as text, as for a `Decimal`.
        from_fields: Whether it is the type of a field that the option `fields` has declared.
    """

    kind: str
    fields: dict[str, ValueType] = {}
    items: ValueType | None = None
    is_labels: bool = False
    is_decimal: bool = False
    from_fields: bool = False

    @property
    def has_vectors(self) -> bool:
        """Whether it is `VECTOR`, or has that as a part."""
        parts = (*self.fields.values(), self.items)
        return self.kind == VECTOR.kind or any(part is not None and part.has_vectors for part in parts)

    def nested(self, path: FieldPath = ()) -> Iterator[tuple[FieldPath, ValueType]]:
        """Yield the path and the type of each field, and after an object those of its own fields."""
        for name, field in self.fields.items():
            yield (*path, name), field
            yield from field.nested((*path, name))


ANY: Final = ValueType("any")
JSON: Final = ValueType("json")
VECTOR: Final = ValueType("vector")
