"""Confirm a setting with further trials. The trial that first met the target does not count: it may have been luck."""

from statistics import mean
from typing import Final

from msgspec.structs import replace

from wsaios.kernel.goals.cycle import Cycle
from wsaios.kernel.goals.estimate import Estimate
from wsaios.kernel.goals.goal import Confirmation, Goal
from wsaios.kernel.goals.space import setting_key

_MAX_INTERRUPTED: Final = 3
"""The setting may itself cause the interruptions, so the search goes on after this many in a row."""


def after_cycle(confirmation: Confirmation | None, cycle: Cycle, goal: Goal) -> Confirmation | None:
    """Return the confirmation that holds after a cycle, or None if the search goes on."""
    if confirmation is None or not is_about(confirmation, cycle):
        begins = goal.confirm and not cycle.error and goal.options.is_met_by(cycle.value)
        return Confirmation(cycle.strategy, cycle.params) if begins else None
    if cycle.value is not None and not cycle.error:
        return unless_refuted(replace(confirmation, values=(*confirmation.values, cycle.value), interrupted=0), goal)
    interrupted = confirmation.interrupted + 1
    return (
        replace(confirmation, interrupted=interrupted)
        if cycle.interruption and interrupted < _MAX_INTERRUPTED
        else None
    )


def unless_refuted(confirmation: Confirmation | None, goal: Goal) -> Confirmation | None:
    """Return a confirmation if it needs more trials or has succeeded under the goal's options, and otherwise None."""
    is_open = confirmation is not None and len(confirmation.values) < goal.confirm
    return confirmation if is_open or confirmed_value(confirmation, goal) is not None else None


def confirmed_value(confirmation: Confirmation | None, goal: Goal) -> float | None:
    """Return the mean of the further trials if there are enough and it meets the target, and otherwise None."""
    if confirmation is None or not 0 < goal.confirm <= len(confirmation.values):
        return None
    # `fmean` may round the mean of values that equal the target to less than that.
    value = mean(confirmation.values)
    return value if goal.options.is_met_by(value) else None


def is_about(confirmation: Confirmation, other: Cycle | Estimate) -> bool:
    """Return whether a cycle or an estimate has the setting of a confirmation."""
    return setting_key(confirmation.strategy, confirmation.params) == setting_key(other.strategy, other.params)
