"""Reading a goal's metric from the state and from a cycle's results."""

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any, Final

from wsaios.kernel.codec.json_errors import json_type_name
from wsaios.kernel.errors import WsaiosError
from wsaios.kernel.expression import Expression, Expressions
from wsaios.kernel.goals.goal import GoalOptions
from wsaios.kernel.ports.components import States

_MAX_VALUE: Final = 1e100
"""Larger values could overflow in the optimizer's sums of squares."""
_SHOWN_FIELDS: Final = 20
_SHOWN_DEPTH: Final = 4


class Metric:
    """A state key or a compiled expression.

    Attributes:
        paths: The parts of the state that it reads.
        inputs: The other variables that it reads. They are known only at the end of a cycle.
        fault: Why it cannot be compiled, or an empty string.
    """

    def __init__(self, options: GoalOptions, state: States, expressions: Expressions | None) -> None:
        self._state = state
        self._state_key = options.state_key
        self._expression: Expression | None = None
        self.paths = [tuple(self._state_key.split("."))] if self._state_key else []
        self.inputs: set[str] = set()
        self.fault = ""
        if options.metric is None or self._state_key:
            return
        if expressions is None:
            self.fault = "this scheduler cannot evaluate the expression of its metric"
            return
        try:
            self._expression = expressions.compile(options.metric)
        except WsaiosError as error:
            self.fault = f"its metric cannot be compiled: {error}"
            return
        referenced_paths = [reference.path for reference in self._expression.references]
        self.paths = [tuple(keys) for variable, *keys in referenced_paths if variable == "state"]
        self.inputs = {variable for variable, *_ in referenced_paths} - {"state"}

    def read(self, inputs: Mapping[str, Any]) -> tuple[float | None, str]:
        """Return the metric's value, or None and the reason. A goal without a metric has neither."""
        try:
            if self._expression is not None:
                value = self._expression.evaluate({**inputs, "state": self._state.view(self.paths)})
            elif self._state_key:
                value = self._state.get(self._state_key)
            else:
                return None, self.fault
        except WsaiosError as error:
            return None, f"the metric has no value: {error}"
        if value is None:
            if not self._state_key:
                return None, "the metric is null"
            return None, f"the metric has no value: nothing has set {self._state_key}"
        if not isinstance(value, int | float) or not abs(value) <= _MAX_VALUE:
            return None, f"the metric must be a number within ±{_MAX_VALUE:g}, not {value!r:.80}"
        return float(value), ""


def describe_results(inputs: Mapping[str, Any]) -> str:
    """List the fields of a cycle's `result` and `results` as a metric would name them, with their types."""
    fields = list(islice(_fields((), inputs), _SHOWN_FIELDS + 1))
    if len(fields) > _SHOWN_FIELDS:
        fields[-1] = "…"
    return ", ".join(fields)


def _fields(path: tuple[str, ...], values: Mapping[str, Any]) -> Iterator[str]:
    for key, value in values.items():
        inner = (*path, key)
        if value and isinstance(value, dict) and len(inner) < _SHOWN_DEPTH:
            yield from _fields(inner, value)
        else:
            yield f"{'.'.join(inner):.200} ({json_type_name(value)})"
