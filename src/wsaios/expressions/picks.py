"""Elements and sizes of lists, and what they have in them, are found here: the library would be given whole lists."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import count
from typing import Any, Final

from wsaios.expressions.scan import Pick
from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import ExpressionFailed
from wsaios.kernel.expression import Expression

Way = tuple[list[str | Expression], Pick]
"""Names and keys, one behind the other, and what they are of."""
_EXACT: Final = 1 << 53
"""Up to here whole numbers equal those with a point in every way of comparing them."""


class Picking:
    """An expression such as ``input.x[index] + 1``: evaluated with a name in place of each thing that it picks."""

    def __init__(
        self,
        whole: Expression,
        picks: list[Pick],
        compiled: Callable[[str], Expression],
        looked_at: Callable[[int], None],
    ) -> None:
        """`looked_at` is told how many elements were compared with one that is sought."""
        self.source = source = whole.source
        self.references = whole.references
        self._whole, self._looked_at = whole, looked_at
        self._ways: dict[str, Way] = {}
        mark = next(unused(source))
        rest, at = "", 0
        for number, pick in enumerate(picks):
            name = f"{mark}{number}"
            keys = (key if isinstance(key, str) else compiled(source[slice(*key)].strip()) for key in pick.keys)
            self._ways[name] = [*pick.path, *keys], pick
            rest += f"{source[at : pick.start]}{name} "
            at = pick.end
        self._rest = compiled((rest + source[at:]).strip())

    def evaluate(self, context: Mapping[str, JsonValue]) -> JsonValue:
        """Its value over a context.

        Raises:
            ExpressionFailed: as the whole expression says it.
        """
        with suppress(ExpressionFailed):
            return self.narrowed(context)
        return self._whole.evaluate(context)

    def narrowed(self, context: Mapping[str, JsonValue]) -> JsonValue:
        """Its value, found without a look at what it does not pick.

        Raises:
            ExpressionFailed: it has none, or not in this way; names that are not in `source` may be told.
        """
        values = dict(context)
        for name, way in self._ways.items():
            # What is inside of a bracket may have had this name for something else.
            values.pop(name, None)
            # Whether it is needed is not known yet: it may stand behind a condition.
            with suppress(ExpressionFailed):
                values[name] = self._found(way, context)
        return self._rest.evaluate(values)

    def _found(self, way: Way, context: Mapping[str, JsonValue]) -> JsonValue:
        here: Any = context
        keys, pick = way
        for each in keys:
            key: object = each
            if isinstance(each, Picking):
                key = each.narrowed(context)
            elif not isinstance(each, str):
                key = each.evaluate(context)
            if pick.sought and each is keys[-1]:
                return self._has(here, key)
            if isinstance(here, list):
                known = type(key) is int and 0 <= key < len(here)
            else:
                known = isinstance(here, Mapping) and isinstance(key, str) and key in here
            if not known:
                raise ExpressionFailed(self.source, f"there is no {key!r}")
            here = here[key]
        if pick.sized:
            # To count the bytes of a text takes as long as it has characters, which the whole expression is charged.
            if not isinstance(here, list | dict):
                raise ExpressionFailed(self.source, "it has no size, or none that is known at once")
            return len(here)
        value: JsonValue = here
        return value

    def _has(self, here: object, sought: object) -> bool:
        """Whether a value has something in it, where Python's comparison says the same as the library's."""
        exact = isinstance(sought, str) or (type(sought) is int and 1 < abs(sought) <= _EXACT)
        if not exact or not isinstance(here, list | dict):
            raise ExpressionFailed(self.source, f"whether {sought!r} is in it takes a closer look")
        self._looked_at(len(here) if isinstance(here, list) else 1)
        return sought in here


def unused(source: str) -> Iterator[str]:
    """Beginnings of names that a text does not have."""
    return (mark for number in count() if (mark := f"_{number}_") not in source)
