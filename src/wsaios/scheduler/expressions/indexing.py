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
_MAX_EXACT_INTEGER: Final = 1 << 53
"""Up to this magnitude, integers and floats compare the same way whichever is converted to the other."""


class Picking:
    """An expression whose lookups (its *picks*) are done in Python, and passed to the library as variables.

    For example, ``input.x[index] + 1`` is rewritten to ``_0_0 + 1``, where ``_0_0`` holds that one element.
    """

    def __init__(
        self,
        original: Expression,
        picks: list[Pick],
        compile_source: Callable[[str], Expression],
        charge: Callable[[int], None],
    ) -> None:
        """Rewrite `original`. `charge` is called with the number of elements that an ``in`` test searches."""
        self.source = source = original.source
        self.references = original.references
        self._original = original
        self._charge = charge
        self._lookups: dict[str, Lookup] = {}
        prefix = next(unused_prefixes(source))
        rewritten = ""
        copied_until = 0
        for number, pick in enumerate(picks):
            name = f"{prefix}{number}"
            keys = (key if isinstance(key, str) else compile_source(source[slice(*key)].strip()) for key in pick.keys)
            self._lookups[name] = [*pick.path, *keys], pick
            rewritten += f"{source[copied_until : pick.start]}{name} "
            copied_until = pick.end
        self._rewritten = compile_source((rewritten + source[copied_until:]).strip())

    def evaluate(self, context: Mapping[str, JsonValue]) -> JsonValue:
        """Evaluate the rewritten expression, and fall back to the original if that fails.

        Raises:
            ExpressionFailed: the original expression fails too; the error is that of the original.
        """
        with suppress(ExpressionFailed):
            return self.narrowed(context)
        return self._original.evaluate(context)

    def narrowed(self, context: Mapping[str, JsonValue]) -> JsonValue:
        """Evaluate the rewritten expression, reading only the picked values.

        Raises:
            ExpressionFailed: the expression fails or cannot be evaluated this way. The message may mention substituted
                variables that are not in `source`.
        """
        values = dict(context)
        for name, lookup in self._lookups.items():
            # If this expression is an index inside another, the context may have that one's variable of the same name.
            values.pop(name, None)
            # Ignore a failure for now: the value may be in a branch that is not evaluated.
            with suppress(ExpressionFailed):
                values[name] = self._look_up(lookup, context)
        return self._rewritten.evaluate(values)

    def _look_up(self, lookup: Lookup, context: Mapping[str, JsonValue]) -> JsonValue:
        """Return the value of one pick: an element, a size, or the result of a membership test."""
        node: Any = context
        keys, pick = lookup
        for written_key in keys:
            key: object = written_key
            if isinstance(written_key, Picking):
                key = written_key.narrowed(context)
            elif not isinstance(written_key, str):
                key = written_key.evaluate(context)
            if pick.is_membership and written_key is keys[-1]:
                return self._contains(node, key)
            if isinstance(node, list):
                exists = type(key) is int and 0 <= key < len(node)
            else:
                exists = isinstance(node, Mapping) and isinstance(key, str) and key in node
            if not exists:
                raise ExpressionFailed(self.source, f"there is no {key!r}")
            node = node[key]
        if pick.is_size:
            if not isinstance(node, list | dict | str):
                raise ExpressionFailed(self.source, "the value has no size")
            return len(node)
        value: JsonValue = node
        return value

    def _contains(self, node: object, sought: object) -> bool:
        """Return whether `node` contains `sought`, but only for values that Python and the library compare alike."""
        # 0 and 1 are left to the library, because in Python they also equal False and True.
        exact = isinstance(sought, str) or (type(sought) is int and 1 < abs(sought) <= _MAX_EXACT_INTEGER)
        if not exact or not isinstance(node, list | dict):
            raise ExpressionFailed(self.source, f"the membership test for {sought!r} needs the CEL library")
        self._charge(len(node) if isinstance(node, list) else 1)
        return sought in node


def unused_prefixes(source: str) -> Iterator[str]:
    """Generate variable name prefixes that do not occur in `source`."""
    return (prefix for number in count() if (prefix := f"_{number}_") not in source)
