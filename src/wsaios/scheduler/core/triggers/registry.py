"""The triggers of a ledger and their state, stored as facts in the commit that changes them."""

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import msgspec

from wsaios.kernel.codec.json_value import JsonValue
from wsaios.kernel.errors import ExpressionFailed, UnknownTrigger, WsaiosError
from wsaios.kernel.trigger import (
    OnChange,
    OnEvent,
    OnTime,
    PendingFiring,
    TriggerParsers,
    TriggerSpec,
    TriggerState,
    TriggerView,
)
from wsaios.kernel.views import moment, moment_or_none
from wsaios.planning.triggers.due import through_after_edit
from wsaios.planning.triggers.validate import CompiledTrigger, armed, first_through_us
from wsaios.scheduler.core.state.task_table import TaskTable

SPECS: Final = "trigger"
_STANDINGS: Final = "trigger_standing"
_WAITING: Final = "trigger_waiting"


class RegisteredTrigger:
    """A trigger in memory.

    Attributes:
        due_us: Its next scheduled firing time.
        compiled: Its compiled form, or None if it cannot fire in this scheduler.
        fault: Why it cannot fire.
        waiting: Its queued firings, oldest first.
    """

    __slots__ = ("armed", "due_us", "fault", "spec", "standing", "waiting")

    def __init__(self, spec: TriggerSpec, standing: TriggerState) -> None:
        self.spec = spec
        self.standing = standing
        self.armed: CompiledTrigger | None = None
        self.fault = ""
        self.due_us: int | None = None
        self.waiting: deque[PendingFiring] = deque()


class TriggerRegistry:
    """The triggers by name, in declaration order."""

    def __init__(self, table: TaskTable, languages: TriggerParsers | None) -> None:
        """Create an empty registry. If `parsers` is None, triggers are stored but never fire."""
        self._table = table
        self._languages = languages
        self._known: dict[str, RegisteredTrigger] = {}
        self._dirty: dict[str, None] = {}
        self._event_listener: dict[str, list[RegisteredTrigger]] | None = None

    def __len__(self) -> int:
        return len(self._known)

    def __iter__(self) -> Iterator[RegisteredTrigger]:
        return iter(list(self._known.values()))

    def get(self, name: str) -> RegisteredTrigger | None:
        """Return the trigger with this name, or None."""
        return self._known.get(name)

    def named(self, name: str) -> RegisteredTrigger:
        """Return the trigger with this name.

        Raises:
            UnknownTrigger: No trigger has this name.
        """
        found = self._known.get(name)
        if found is None:
            raise UnknownTrigger(name, list(self._known))
        return found

    def event_listener(self, event: str) -> list[RegisteredTrigger]:
        """Return the compiled triggers that fire on events with this name."""
        if self._event_listener is None:
            self._event_listener = {}
            for known in self._known.values():
                if known.armed is not None and isinstance(known.spec.when, OnEvent):
                    self._event_listener.setdefault(known.spec.when.event, []).append(known)
        return self._event_listener.get(event, [])

    def changing(self) -> list[tuple[RegisteredTrigger, str]]:
        """Return the compiled triggers that fire on state changes, each with its key pattern."""
        found = [known for known in self._known.values() if known.armed is not None]
        return [(known, known.spec.when.key) for known in found if isinstance(known.spec.when, OnChange)]

    def passes(self, known: RegisteredTrigger, context: Mapping[str, JsonValue]) -> bool:
        """Return whether the trigger's `where` condition holds. An evaluation error is recorded and counts as false."""
        if known.armed is None or known.armed.where is None:
            return known.armed is not None
        try:
            return known.armed.where.evaluate(context) is True
        except ExpressionFailed as error:
            if known.standing.fault != str(error):
                known.standing.fault = str(error)
                self.touch(known)
            return False

    def load(self, facts: Sequence[tuple[str, str, Any]]) -> None:
        """Load the stored triggers and their queued firings."""
        specs = {key: value for component, key, value in facts if component == SPECS}
        found: list[RegisteredTrigger] = []
        for component, name, value in facts:
            if component == _STANDINGS:
                try:
                    found.append(
                        RegisteredTrigger(
                            msgspec.convert(specs[name], TriggerSpec), msgspec.convert(value, TriggerState)
                        )
                    )
                except msgspec.ValidationError as error:
                    # A newer version may have written a kind of trigger that is unknown here. Leave it unchanged.
                    self._table.warn("a trigger cannot be read", trigger=name, reason=str(error))
        for known in sorted(found, key=lambda each: (each.standing.since_us, each.spec.name)):
            self._known[known.spec.name] = self._arm(known)
        waiting = [msgspec.convert(value, PendingFiring) for component, _, value in facts if component == _WAITING]
        for each in sorted(waiting, key=lambda one: one.place):
            if each.trigger in self._known:
                self._known[each.trigger].waiting.append(each)

    def put(self, spec: TriggerSpec) -> RegisteredTrigger:
        """Add or update a trigger. An existing one keeps its state, and a new schedule applies from now on."""
        found, now_us = self._known.get(spec.name), self._table.now_us
        if found is not None and found.spec == spec:
            return found
        if found is None:
            known = RegisteredTrigger(spec, TriggerState(now_us, first_through_us(spec.when, now_us)))
        else:
            known = RegisteredTrigger(spec, found.standing)
            known.waiting = found.waiting
        self._known[spec.name] = self._arm(known)
        if found is not None:
            self._renew(found, known)
        self._table.commit.facts.append((SPECS, spec.name, msgspec.to_builtins(spec)))
        self.touch(known)
        return known

    def remove(self, name: str) -> None:
        """Delete a trigger and its queued firings. The work that it started continues."""
        known, self._event_listener = self._known.pop(name), None
        self._dirty.pop(name, None)
        gone = [(SPECS, name), (_STANDINGS, name), *((_WAITING, each.moment.key) for each in known.waiting)]
        self._table.commit.facts.extend((component, key, None) for component, key in gone)

    def touch(self, known: RegisteredTrigger) -> None:
        """Mark the trigger's state to be written with the current commit."""
        self._dirty[known.spec.name] = None

    def push(self, known: RegisteredTrigger, waiting: PendingFiring) -> None:
        """Queue a firing and store it."""
        known.waiting.append(waiting)
        self._table.commit.facts.append((_WAITING, waiting.moment.key, msgspec.to_builtins(waiting)))

    def pop(self, known: RegisteredTrigger) -> PendingFiring:
        """Remove and return the trigger's oldest queued firing."""
        waiting = known.waiting.popleft()
        self._table.commit.facts.append((_WAITING, waiting.moment.key, None))
        return waiting

    def write(self) -> None:
        """Add the state of every changed trigger to the commit."""
        for name in self._dirty:
            standing = msgspec.to_builtins(self._known[name].standing)
            self._table.commit.facts.append((_STANDINGS, name, standing))
        self._dirty.clear()

    def _renew(self, before: RegisteredTrigger, known: RegisteredTrigger) -> None:
        """Adjust a trigger's state after its `when` has changed.

        Past times are caught up only if a firing was already due. A trigger that changes kind ignores earlier events.
        """
        when, standing, now_us = known.spec.when, known.standing, self._table.now_us
        if when == before.spec.when:
            return
        if type(when) is not type(before.spec.when):
            standing.since_us = now_us
        old, new = (None if each.armed is None else each.armed.cron for each in (before, known))
        if old is not None and new is not None:
            standing.through_us = through_after_edit(old, new, standing.through_us, now_us)
        else:
            standing.through_us = first_through_us(when, now_us)

    def _arm(self, known: RegisteredTrigger) -> RegisteredTrigger:
        self._event_listener = None
        if self._languages is None:
            return known
        try:
            known.armed = armed(known.spec, self._languages)
        except WsaiosError as error:
            known.fault = f"cannot fire in this scheduler: {error}"
            self._table.warn("a trigger cannot fire", trigger=known.spec.name, reason=str(error))
        return known


def view(known: RegisteredTrigger) -> TriggerView:
    """Return the public view of a trigger."""
    spec, standing = known.spec, known.standing
    over = isinstance(spec.when, OnTime) and standing.through_us >= spec.when.at_us
    state = "paused" if standing.paused else "broken" if known.fault else "done" if over else "active"
    return TriggerView(
        spec.name,
        spec,
        state,
        moment(standing.since_us),
        next_at=moment_or_none(known.due_us),
        last_for=moment_or_none(standing.last_us),
        last_started=standing.last or None,
        running=standing.live,
        waiting=len(known.waiting),
        fired=standing.fired,
        skipped=standing.skipped,
        missed=standing.missed,
        fault=known.fault or standing.fault,
    )
