"""Merge a standby's version of a goal with the leader's.

`base` is the stored goal that the standby has changed into `own`, and the leader into `stored`.
"""

from collections.abc import Collection
from contextlib import suppress
from typing import Any

from msgspec.structs import replace

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.goals.goal import Goal
from wsaios.scheduler.components.goals.updates import updated, values_of, with_added_alone


def declaration_of(goal: Goal) -> dict[str, Any]:
    """Return a goal's options without an operator's changes."""
    return {name: value for name, value in (values_of(goal) | goal.declared).items() if value is not None}


def merged(base: Goal | None, own: Goal, stored: Goal, forwarded: Collection[str], *, is_later: bool) -> Goal | None:
    """Return `own` with what an operator and the goal loop have changed since `base`, or None if it is superseded.

    `forwarded` names the options whose updates the standby has also sent to the leader. `is_later` says whether `own`
    was declared after `stored`.
    """
    declared_before = None if base is None else declaration_of(base)
    is_latest_declaration = is_later and declaration_of(own) != declared_before
    if own == base or (declaration_of(stored) != declared_before and not is_latest_declaration):
        return None
    if base is None:
        base = replace(own, done=False, status="active", declared={})
    was_open = base.state != "abandoned" or stored.seq != base.seq  # reopening gives a goal a new `seq`
    if stored.state == "abandoned" and was_open:
        return None
    goal = _with_updates(base, own, stored, forwarded)
    if _keeps_own_state(base, goal, stored):
        return goal
    return replace(goal, done=stored.done, seq=stored.seq, status=stored.status, reason=stored.reason)


def _with_updates(base: Goal, own: Goal, stored: Goal, forwarded: Collection[str]) -> Goal:
    """Apply an operator's updates since `base` to `own`, except those that its declaration makes invalid."""
    before = values_of(base)
    current = values_of(stored)
    changes = {
        name: current.get(name)
        for name in stored.declared
        if name not in base.declared
        or current.get(name) != before.get(name)
        or (name in forwarded and name in own.declared)
    }
    if budget := changes.get("budget"):
        earlier = before.get("budget", {})
        changed_units = [unit for unit in earlier | budget if budget.get(unit) != earlier.get(unit)]
        changes["budget"] = {unit: budget.get(unit) for unit in changed_units or budget}
    for name in changes.keys() & stored.added_alone:
        own = with_added_alone(own, {name: changes.pop(name)})
    # Some options are valid only together, such as a metric that reads feedback and the option `feedback`.
    with suppress(InvalidInput):
        return updated(own, changes, None)
    for name, value in changes.items():
        with suppress(InvalidInput):
            own = updated(own, {name: value}, None)
    return own


def _keeps_own_state(base: Goal, own: Goal, stored: Goal) -> bool:
    if stored.state == "paused" and base.state != "paused":
        return False
    if stored.state == "expired" and own.options != stored.options:
        # The goal loop expires it again, unless it now has a larger budget or a later deadline.
        return True
    return own.state != base.state
