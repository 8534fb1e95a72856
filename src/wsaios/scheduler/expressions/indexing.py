"""Evaluate indexing, ``size`` and ``in`` in Python, so that whole lists need not be converted for the library."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import count
from typing import Any, Final

from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import ExpressionFailed
from wsaios.kernel.expression import Expression
from wsaios.scheduler.expressions.scan import Pick

Lookup = tuple[list[str | Expression], Pick]
"""The names and index expressions to follow, in order, and the `Pick` that they belong to."""
_EXACT: Final = 1 << 53
"""Up to this magnitude, integers and floats compare the same way whichever is converted to the other."""


class Picking:
    """An expression such as ``input.x[index] + 1``, evaluated with a variable substituted for each `Pick`."""

    def __init__(
        self,
        whole: Expression,
        picks: list[Pick],
        compiled: Callable[[str], Expression],
        charge: Callable[[int], None],
    ) -> None:
        """Rewrite `whole`. `charge` is called with the number of elements that an ``in`` test searches."""
        self.source = source = whole.source
        self.references = whole.references
        self._whole = whole
        self._charge = charge
        self._lookups: dict[str, Lookup] = {}
        mark = next(unused(source))
        rest = ""
        at = 0
        for number, pick in enumerate(picks):
            name = f"{mark}{number}"
            keys = (key if isinstance(key, str) else compiled(source[slice(*key)].strip()) for key in pick.keys)
            self._lookups[name] = [*pick.path, *keys], pick
            rest += f"{source[at : pick.start]}{name} "
            at = pick.end
        self._rest = compiled((rest + source[at:]).strip())

    def evaluate(self, context: Mapping[str, JsonValue]) -> JsonValue:
        """Evaluate the rewritten expression, and fall back to the original if that fails.

        Raises:
            ExpressionFailed: the original expression fails too; the error is that of the original.
        """
        with suppress(ExpressionFailed):
            return self.narrowed(context)
        return self._whole.evaluate(context)

    def narrowed(self, context: Mapping[str, JsonValue]) -> JsonValue:
        """Evaluate the rewritten expression, reading only the picked values.

        Raises:
            ExpressionFailed: the expression fails or cannot be evaluated this way. The message may mention substituted
                variables that are not in `source`.
        """
        values = dict(context)
        for name, lookup in self._lookups.items():
            # This may be the index of an enclosing expression that uses the same variable name.
            values.pop(name, None)
            # Ignore a failure for now: the value may be in a branch that is not evaluated.
            with suppress(ExpressionFailed):
                values[name] = self._found(lookup, context)
        return self._rest.evaluate(values)

    def _found(self, lookup: Lookup, context: Mapping[str, JsonValue]) -> JsonValue:
        here: Any = context
        keys, pick = lookup
        for written_key in keys:
            key: object = written_key
            if isinstance(written_key, Picking):
                key = written_key.narrowed(context)
            elif not isinstance(written_key, str):
                key = written_key.evaluate(context)
            if pick.sought and written_key is keys[-1]:
                return self._has(here, key)
            if isinstance(here, list):
                known = type(key) is int and 0 <= key < len(here)
            else:
                known = isinstance(here, Mapping) and isinstance(key, str) and key in here
            if not known:
                raise ExpressionFailed(self.source, f"there is no {key!r}")
            here = here[key]
        if pick.sized:
            if not isinstance(here, list | dict | str):
                raise ExpressionFailed(self.source, "the value has no size")
            return len(here)
        value: JsonValue = here
        return value

    def _has(self, here: object, sought: object) -> bool:
        """Return whether `here` contains `sought`, but only for values that Python and the library compare alike."""
        exact = isinstance(sought, str) or (type(sought) is int and 1 < abs(sought) <= _EXACT)
        if not exact or not isinstance(here, list | dict):
            raise ExpressionFailed(self.source, f"the membership test for {sought!r} needs the CEL library")
        self._charge(len(here) if isinstance(here, list) else 1)
        return sought in here


def unused(source: str) -> Iterator[str]:
    """Generate variable name prefixes that do not occur in `source`."""
    return (mark for number in count() if (mark := f"_{number}_") not in source)
