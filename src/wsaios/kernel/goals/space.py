"""Strategies and the ranges of their parameters."""

import hashlib
import math
from collections.abc import Mapping
from typing import Any, Final

import msgspec

from wsaios.kernel.codec.json_value import checked, same
from wsaios.kernel.errors import InvalidInput

_LARGEST: Final = 1e15
_FORMS: Final = 'give {"low": …, "high": …}, a list of choices, or {"value": …}'


class Range(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The numbers from `low` to `high`, both included. They are integers if `low`, `high` and `step` are."""

    low: int | float
    high: int | float
    step: int | float | None = None
    log: bool = False

    @property
    def integer(self) -> bool:
        """Whether its values are integers."""
        return not any(isinstance(number, float) for number in (self.low, self.high, self.step))

    @property
    def count(self) -> float:
        """How many values it has, which may be infinite."""
        step = self.step or (1 if self.integer else 0)
        if not step:
            return 1 if self.low == self.high else math.inf
        return math.floor((self.high - self.low) / step + 1e-9) + 1

    def holds(self, value: object) -> bool:
        """Return whether the value is one of its values."""
        if isinstance(value, bool) or not isinstance(value, int if self.integer else int | float):
            return False
        assert isinstance(value, int | float)  # noqa: S101  # checked above
        steps = (value - self.low) / self.step if self.step else 0
        return self.low <= value <= self.high and math.isclose(steps, round(steps), abs_tol=1e-6)

    def at(self, fraction: float) -> int | float:
        """Return the value at a fraction of the range, from 0 to 1."""
        if self.log:
            value = self.low * (self.high / self.low) ** fraction
        elif self.count < math.inf:
            value = round(self.low + min(int(fraction * self.count), int(self.count) - 1) * (self.step or 1), 12)
        else:
            value = self.low + fraction * (self.high - self.low)
        value = min(self.high, max(self.low, value))
        return round(value) if self.integer else float(value)

    def within(self, low: float | None, high: float | None) -> Range | None:
        """Return the part of the range between two bounds, or None if it is empty. A bound of None is open."""
        low = max(self.low, -math.inf if low is None else low)
        high = min(self.high, math.inf if high is None else high)
        if low > high:
            return None
        if step := self.step or int(self.integer):
            low = self.low + math.ceil((low - self.low) / step - 1e-9) * step
            high = self.low + math.floor((high - self.low) / step + 1e-9) * step
        kind = int if self.integer else float
        return Range(kind(round(low, 12)), kind(round(high, 12)), self.step, self.log) if low <= high else None


class Choices(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A list of JSON values. A constant is a list of one."""

    choices: list[Any]

    @property
    def count(self) -> float:
        """How many values it has."""
        return len(self.choices)

    def holds(self, value: Any) -> bool:
        """Return whether the value is one of its values."""
        return any(same(value, choice) for choice in self.choices)

    def at(self, fraction: float) -> Any:
        """Return the value at a fraction of the list, from 0 to 1."""
        return self.choices[min(int(fraction * len(self.choices)), len(self.choices) - 1)]


Dimension = Range | Choices
Space = dict[str, Dimension]


class Strategy(msgspec.Struct, frozen=True):
    """A list of actions or a published workflow, with its parameters. `key` identifies it in a goal's cycles."""

    key: str
    actions: list[str]
    workflow: str
    space: Space

    @property
    def name(self) -> str:
        """The strategy as shown to users."""
        return name_of(self.actions, self.workflow)

    def holds(self, params: Mapping[str, Any]) -> bool:
        """Return whether these are possible values of its parameters."""
        return params.keys() == self.space.keys() and all(self.space[name].holds(params[name]) for name in params)


def name_of(actions: list[str], workflow: str) -> str:
    """Return how a strategy is shown to users."""
    return f"workflow {workflow}" if workflow else " → ".join(actions)


def setting_key(strategy: str, params: Mapping[str, Any]) -> bytes:
    """Return a value that is equal for equal settings. A setting is a strategy with a value for each parameter."""
    return msgspec.json.encode((strategy, params), order="sorted")


def space_of(given: object, where: str) -> Space:
    """Parse a mapping of parameter names to ranges, lists of choices and constants.

    Raises:
        InvalidInput: names the invalid parameter.
    """
    plain = checked(given, where)
    if not isinstance(plain, dict):
        raise InvalidInput(where, f"must be a mapping of names to ranges, not {given!r:.80}")
    return {name: _dimension(value, f"{where}, {name}") for name, value in plain.items()}


def strategy_of(given: Mapping[str, Any], where: str) -> Strategy:
    """Parse ``{"actions": […], "params": {…}}`` or ``{"workflow": NAME, "params": {…}}``, ignoring other keys.

    Raises:
        InvalidInput: names the invalid part.
    """
    actions = given.get("actions", [])
    workflow = given.get("workflow", "")
    if not isinstance(actions, list) or not all(isinstance(action, str) and action for action in actions):
        raise InvalidInput(f"{where}, actions", f"must be a list of handler names, not {actions!r:.80}")
    if not isinstance(workflow, str) or bool(actions) == bool(workflow):
        raise InvalidInput(where, "must have either a list of `actions` or the name of a published `workflow`")
    space = space_of(given.get("params", {}), f"{where}, params")
    # Leave out the ranges, so that a strategy keeps its measurements when they change.
    constants = {name: dimension.at(0) if dimension.count == 1 else None for name, dimension in space.items()}
    digest = hashlib.blake2b(msgspec.json.encode((actions, workflow, constants), order="sorted"), digest_size=6)
    return Strategy(digest.hexdigest(), actions, workflow, space)


def _dimension(given: Any, where: str) -> Dimension:
    if isinstance(given, list):
        given = {"choices": given}
    elif not isinstance(given, dict):
        return Choices([given])
    if given.keys() == {"value"}:
        return Choices([given["value"]])
    try:
        dimension: Dimension = msgspec.convert(given, Choices) if "choices" in given else msgspec.convert(given, Range)
    except msgspec.ValidationError as error:
        raise InvalidInput(where, f"{error}; {_FORMS}") from None
    if isinstance(dimension, Range):
        _check(dimension, where)
    elif not dimension.choices:
        raise InvalidInput(where, "needs at least one choice")
    return dimension


def _check(span: Range, where: str) -> None:
    if not -_LARGEST <= span.low <= span.high <= _LARGEST:
        raise InvalidInput(where, f"low must not be above high, and both must be within ±{_LARGEST:g}")
    if span.step is not None and (not 1 / _LARGEST <= span.step <= _LARGEST or span.log):
        raise InvalidInput(where, "step must be above 0, and cannot be combined with log")
    if span.log and span.low <= 0:
        raise InvalidInput(where, "with log, low must be above 0")
