"""Decide which of a standby's changes to facts still hold when it takes over.

Of two changes to a fact, the one that was made later wins. A standby stores its changes long after it made them, so it
also stores when that was. Otherwise an old standby that leads briefly during a deploy would supersede the new code.
"""

import hashlib
import math
from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any, Final

import msgspec

from wsaios.kernel.goals.goal import Goal
from wsaios.kernel.ports.change import Change
from wsaios.kernel.ports.components import Changes, by_component
from wsaios.kernel.ports.log import Log
from wsaios.scheduler.components.goals.merge import declaration_of, merged

_TAKEOVERS: Final = "takeovers"
"""The fact component that has, under a leader's epoch, the times of its changes on standby by their `_digest`."""
_TAKEOVERS_KEPT: Final = 5
"""A standby may miss this many takeovers between two polls."""

Facts = Iterable[tuple[str, str, object]]
_ByComponent = Mapping[str, Mapping[str, Any]]


class StandbyChanges:
    """Reconciles the uncommitted `changes` of a standby with the facts of the leader."""

    def __init__(self, changes: Changes, log: Log) -> None:
        self._changes = changes
        self._log = log
        self._stored: _ByComponent = by_component(())
        self._is_following = False
        self._forwarded: defaultdict[str, set[str]] = defaultdict(set)

    def note_forwarded(self, goal: str, options: Iterable[str]) -> None:
        """Note that an update of these options goes to the leader too, whose values therefore count."""
        self._forwarded[goal].update(options)

    def follow(self, facts: Facts, changed_us: Mapping[tuple[str, str], int]) -> None:
        """Drop the changes that the leader's facts supersede, and merge those to goals.

        `changed_us` has the times of the writes since the last poll, by (component, key). It is empty at the first.
        """
        before = self._stored
        self._stored = by_component(facts)
        self._is_following = True
        if not changed_us:
            return
        made_on_standby_us: dict[str, int] = {}
        for epoch in sorted(self._stored[_TAKEOVERS].keys() - before[_TAKEOVERS].keys(), key=int):
            made_on_standby_us |= msgspec.convert(self._stored[_TAKEOVERS][epoch], dict[str, int])
        self._changes.revise(partial(self._reconciled, before, changed_us, made_on_standby_us))

    def take_over(self, epoch: int) -> None:
        """Add the times of the pending changes to them, if this scheduler has been on standby."""
        if not self._is_following:
            return
        self._is_following = False
        times_us = {}
        for change, made_us in self._changes.coalesce():
            stored = self._stored[change.component].get(change.key)
            if stored is None or _json(change.value) != _json(stored):
                times_us[_digest(change)] = 0 if _repeats(change, stored) else made_us
        if times_us:
            self._changes(Change(_TAKEOVERS, str(epoch), times_us))
        for earlier in self._stored[_TAKEOVERS]:
            if int(earlier) <= epoch - _TAKEOVERS_KEPT:
                self._changes(Change(_TAKEOVERS, earlier, None))

    def _reconciled(
        self,
        before: _ByComponent,
        changed_us: Mapping[tuple[str, str], int],
        made_on_standby_us: Mapping[str, int],
        own: Change,
        made_us: int,
    ) -> Change | None:
        """Return what remains of one pending change."""
        fact = (own.component, own.key)
        base = before[own.component].get(own.key)
        stored = Change(*fact, self._stored[own.component].get(own.key))
        if fact not in changed_us and stored.value == base:
            return own
        # A write has no time yet if it came between the two queries of a poll.
        stored_us = changed_us.get(fact, math.inf)
        if not _repeats(own, base):
            stored_us = made_on_standby_us.get(_digest(stored), stored_us)
        is_later = made_us >= stored_us
        if own.component == "goals" and stored.value is not None:
            remaining = self._merged_goal(base, own, stored, is_later=is_later)
        else:
            is_rewritten = base is not None and _json(stored.value) == _json(base)
            remaining = own if is_later or is_rewritten else None
        if remaining is None and not _repeats(own, base) and not _repeats(own, stored.value):
            self._warn_of_dropped_declaration(own)
        return remaining

    def _merged_goal(self, base: object, own: Change, stored: Change, *, is_later: bool) -> Change | None:
        base_goal = None if base is None else _goal(base)
        goal = merged(base_goal, _goal(own.value), _goal(stored.value), self._forwarded[own.key], is_later=is_later)
        return None if goal is None else Change(own.component, own.key, msgspec.to_builtins(goal))

    def _warn_of_dropped_declaration(self, change: Change) -> None:
        """Warn of a goal or of the templates. Handlers change the state and the relations all the time."""
        remedy = "to apply what this program declares, start it again"
        if change.component == "goals":
            message = "a goal was abandoned or declared otherwise after this standby declared it"
            self._log.warning(message, goal=_goal(change.value).desc, reason=remedy)
        elif (change.component, change.key) == ("optimizer", "templates"):
            self._log.warning("the templates were replaced after this standby declared its own", reason=remedy)


def _repeats(change: Change, stored: Any) -> bool:
    """Return whether a change only declares what is stored."""
    return _json(_declared(change.component, change.value)) == _json(_declared(change.component, stored))


def _declared(component: str, value: Any) -> object:
    """Return the part of a fact that a program has given."""
    if value is None:
        return None
    if component == "goals":
        return declaration_of(_goal(value))
    return value["value"] if component == "state" else value


def _digest(change: Change) -> str:
    """Identify a write. A goal keeps its digest until it is declared otherwise."""
    value = _declared(change.component, change.value) if change.component == "goals" else change.value
    return hashlib.blake2b(_json([change.component, change.key, value]), digest_size=10).hexdigest()


def _goal(value: object) -> Goal:
    return msgspec.convert(value, Goal)


def _json(value: object) -> bytes:
    return msgspec.json.encode(value, order="sorted")
