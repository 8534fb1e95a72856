"""Remove the memory addresses by which pydantic's schemas refer to types. They differ in every process."""

import gc
import re
from functools import cached_property
from types import GenericAlias, UnionType
from typing import Final, TypeAliasType

_NUMBER: Final = re.compile(r":(\d{7,20})\b")
_ALIASES: Final = (GenericAlias, TypeAliasType, UnionType)


class Addresses:
    """The addresses of this process's classes and type aliases, which are collected when they are first needed."""

    def removed_from(self, text: str) -> str:
        """Return a text in which ``job.Item:94117``, for example, is ``job.Item``. Any other number stays."""
        return _NUMBER.sub(lambda found: "" if int(found[1]) in self._of_types else found[0], text)

    @cached_property
    def _of_types(self) -> set[int]:
        addresses = set[int]()
        unvisited: list[type] = [object]
        while unvisited:
            if id(kind := unvisited.pop()) not in addresses:
                addresses.add(id(kind))
                unvisited += type.__subclasses__(kind)
        return addresses | {id(value) for value in gc.get_objects() if type(value) in _ALIASES}
