"""A limit on all expressions of one template together: a step's arguments, a run's output or a trigger's firing."""

from collections.abc import Mapping
from typing import Final

import msgspec

from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import ExpressionFailed
from wsaios.kernel.expression import Expression, Expressions

MAX_BYTES: Final = 16 << 20
MAX_STEPS: Final = 20_000_000
"""About a second, in the units of `Expressions.spent`."""
_STEPS_PER_VALUE: Final = 20
_BYTES_PER_STEP: Final = 8
_encode: Final = msgspec.json.Encoder().encode


class Budget:
    """Evaluates expressions, and fails once their total cost or the total size of their values exceeds a limit."""

    def __init__(self, language: Expressions) -> None:
        self._language = language
        self._began = language.spent
        self._size_bytes = self._values = 0

    @property
    def spent(self) -> int:
        """The cost so far, including that of copying the values."""
        copying = self._values * _STEPS_PER_VALUE + self._size_bytes // _BYTES_PER_STEP
        return self._language.spent - self._began + copying

    def add(self, values: int, size_bytes: int) -> None:
        """Count values that were built."""
        self._values += values
        self._size_bytes += size_bytes

    def evaluate(self, expression: Expression, context: Mapping[str, JsonValue]) -> JsonValue:
        """Return the value of an expression.

        Raises:
            ExpressionFailed: it cannot be evaluated, or the budget is used up.
        """
        if self.spent > MAX_STEPS:
            raise ExpressionFailed(expression.source, "the expressions before it take too long; use a handler instead")
        value = expression.evaluate(context)
        if isinstance(value, str):
            self.add(1, len(value))
        else:
            encoded = _encode(value)
            self.add(1 + encoded.count(b","), len(encoded))
        if self._size_bytes > MAX_BYTES:
            reason = f"all values together exceed {MAX_BYTES >> 20} MiB; pass a reference to the data instead"
            raise ExpressionFailed(expression.source, reason)
        return value


def evaluate(expression: Expression, context: Mapping[str, JsonValue], budget: Budget | None) -> JsonValue:
    """Return the value of an expression, within a budget if there is one."""
    return expression.evaluate(context) if budget is None else budget.evaluate(expression, context)
