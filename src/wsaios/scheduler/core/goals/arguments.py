"""The arguments of a goal's actions: parameters, the previous action's result, and earlier values."""

from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Any, Final

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ports.components import States
from wsaios.kernel.tasks.task import HandlerSpec

MISSING: Final = object()
"""Stands for an argument or a previous result that has no value. None is a valid value."""
_STATE_PREFIX: Final = "bindings"


class Binder:
    """Finds a value for each required argument of an action.

    An argument gets the value of the strategy's parameter of the same name. Otherwise it gets that field of the
    previous action's result, or the whole result if it is the only argument left.

    If `state` is given, an argument that has no other source gets the value that it had in the action's last successful
    call. The state is shared by all tenants. So it is given only for the optimizer's templates, which are set by the
    scheduler's own program and not by a tenant.
    """

    def __init__(self, state: States | None) -> None:
        self._state = state

    def unbound(self, spec: HandlerSpec, params: Collection[str]) -> list[str]:
        """Return the required arguments that only a previous action's result can provide."""
        return [
            name for name in spec.required if name not in params and self._remembered_value(spec.name, name) is MISSING
        ]

    def lacking(self, spec: HandlerSpec, params: Collection[str], *, first: bool) -> list[str]:
        """Return the required arguments that cannot get a value, and so make a strategy infeasible.

        `first` says that the action is the first of its strategy, and so has no previous result to take values from.
        """
        unbound = self.unbound(spec, params)
        # `_state` is set only for templates. There, the previous result is trusted to fill one argument at most. In a
        # goal's own strategy, it may have a field for each.
        is_ambiguous = self._state is not None and len(unbound) > 1
        return unbound if first or is_ambiguous else []

    def bind(self, spec: HandlerSpec, params: Mapping[str, Any], previous_result: object) -> dict[str, Any]:
        """Return the required arguments that are not parameters, given the previous result. A value may be MISSING."""
        names = [name for name in spec.required if name not in params]
        arguments = {}
        for name in names:
            if isinstance(previous_result, dict) and name in previous_result:
                arguments[name] = previous_result[name]
            elif previous_result is not MISSING and (len(names) == 1 or self.unbound(spec, params) == [name]):
                arguments[name] = previous_result
            else:
                arguments[name] = self._remembered_value(spec.name, name)
        return arguments

    def remember(self, action: str, bound: Mapping[str, Any]) -> None:
        """Store the arguments of an action that succeeded."""
        if self._state is not None:
            for name, value in bound.items():
                # If the state rejects the value, later plans cannot reuse it, but this plan can continue.
                with suppress(InvalidInput):
                    self._state.set(f"{_STATE_PREFIX}.{action}.{name}", value)

    def _remembered_value(self, action: str, name: str) -> object:
        try:
            return MISSING if self._state is None else self._state.get(f"{_STATE_PREFIX}.{action}.{name}", MISSING)
        except InvalidInput:
            # Some handler names are not valid in a state key.
            return MISSING


def takes(spec: HandlerSpec, name: str) -> bool:
    """Return whether a handler has an argument with this name."""
    return spec.accepts is None or name in spec.accepts
