"""The type that a schema gives to an answer, or to a part of one."""

from typing import Final

import msgspec


class ValueType(msgspec.Struct, frozen=True, omit_defaults=True):
    """A type that does not depend on any table library.

    Attributes:
        kind: ``string``, ``integer``, ``number``, ``boolean``, ``date``, ``null``, ``array`` or ``object``; ``map`` for
            an object with free keys; ``json`` for values of several types; ``any`` if the schema does not say.
        fields: The types of an object's named fields.
        items: The type of an array's items, or that of a map's other values if the schema describes them.
        is_labels: Whether it is a list of labels, which a spreadsheet shows as ``a; b``.
    """

    kind: str
    fields: dict[str, "ValueType"] = {}
    items: "ValueType | None" = None
    is_labels: bool = False


ANY: Final = ValueType("any")
JSON: Final = ValueType("json")
