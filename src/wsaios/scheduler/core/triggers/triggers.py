"""The core's entry point for triggers that fire on a schedule, an emitted event or a state change.

Each firing is committed together with the work that it starts.
"""

from collections.abc import Callable, Iterable, Sequence
from heapq import heappop, heappush
from typing import Any, Final

from wsaios.kernel.errors import NotPossible, UnknownTrigger
from wsaios.kernel.trigger import Occurrence, OnCron, OnTime, StartWorkflow, TriggerSpec
from wsaios.planning.triggers.due import due
from wsaios.planning.triggers.state_changes import Tree, changed, placed, tree_of
from wsaios.planning.triggers.validate import first_through_us
from wsaios.ports.components import CoreComponents
from wsaios.ports.events import ActOnTrigger, PutTrigger, QueryTriggers
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.control import TaskControl
from wsaios.scheduler.core.triggers.events import Events
from wsaios.scheduler.core.triggers.firing import Firing
from wsaios.scheduler.core.triggers.launch import Launcher
from wsaios.scheduler.core.triggers.registry import RegisteredTrigger, TriggerRegistry, view

_STATE: Final = "state"
Facts = Sequence[tuple[str, str, Any]]


class TriggerManager:
    """Manages all triggers of a ledger.

    An owner that cannot fire triggers can still declare and remove them, and records when their work finishes.
    """

    def __init__(
        self, table: TaskTable, starting: Launcher, control: TaskControl, components: CoreComponents | None
    ) -> None:
        """Create the manager. Triggers fire only if `components` is given and has parsers for their expressions."""
        languages = components.languages if components is not None else None
        self._table = table
        self._snapshot: Callable[[], Tree] = components.component_set.state.snapshot if components is not None else dict
        self._fires = languages is not None
        self._registry = TriggerRegistry(table, languages)
        self._firing = Firing(table, self._registry, starting, control)
        self._plans = starting.plans
        self._plans.changed = self._workflows
        self.events = Events(table, self._registry, self._firing, fires=self._fires)
        self._times: list[tuple[int, str]] = []
        self._state: Tree | None = None
        self._stirred = False

    def recover(self, facts: Facts, declared: Iterable[TriggerSpec] = ()) -> None:
        """Load the stored triggers and, if this owner can fire them, resume them.

        Stored triggers that differ from those in `declared` are updated before anything fires.
        """
        self.load(facts)
        for spec in declared:
            if self._registry.get(spec.name) is not None:
                self._registry.put(spec)
        self.events.recover(facts)
        if not self._fires:
            return
        if self._registry.changing():
            self._state = tree_of((key, value["value"]) for component, key, value in facts if component == _STATE)
        self._want()
        self._firing.recover()
        for known in self._registry:
            self._schedule(known)

    def load(self, facts: Facts) -> None:
        """Load the stored triggers without firing them."""
        self._registry.load(facts)
        self._firing.watch()

    def put(self, event: PutTrigger) -> None:
        """Add or update a trigger, after processing the firings that were due under its previous schedule."""
        self._due()
        known = self._registry.put(event.spec)
        if self._state is None and self._registry.changing():
            # Start from the current state, so that earlier writes do not count as changes.
            self._state = self._snapshot()
        self._want()
        self._schedule(known)
        self._stirred = self._firing.next(known) or self._stirred
        self._table.reply(event.token, view(known))

    def act(self, event: ActOnTrigger) -> None:
        """Pause, resume, remove or fire a trigger."""
        try:
            known = self._registry.named(event.name)
        except UnknownTrigger as error:
            self._table.reply(event.token, error=error)
            return
        if event.verb == "fire":
            self._fire_now(event, known)
            return
        self._due()
        if event.verb == "remove":
            self._firing.forget(known)
            self._registry.remove(event.name)
            self._want()
        else:
            self._switch(known, paused=event.verb == "pause")
        self._table.reply(event.token, view(known))

    def ask(self, event: QueryTriggers) -> None:
        """Reply with the view of the named trigger, or of all triggers."""
        try:
            found = [self._registry.named(event.name)] if event.name else list(self._registry)
        except UnknownTrigger as error:
            self._table.reply(event.token, error=error)
            return
        self._table.reply(event.token, [view(known) for known in found])

    def run(self, facts: Facts) -> None:
        """Process finished work, then fire the triggers that match the changed `facts` or are due."""
        self._stirred = False
        if not len(self._registry):
            self._state = None
            return
        self._hear()
        if self._fires:
            self._changes(facts)
            self._due()

    def settle(self) -> None:
        """Process any remaining completions and add the triggers' state to the commit, just before it is closed."""
        if len(self._registry):
            self._hear()
        self._registry.write()
        self.events.settle()

    def next_us(self) -> int | None:
        """Return when the triggers next need a core step, or None."""
        if self._stirred:
            return self._table.now_us
        times = self._times
        while times and not self._stands(*times[0]):
            heappop(times)
        return times[0][0] if times else None

    def _want(self) -> None:
        """Cache the workflows that the triggers start."""
        starts = [known.spec.start for known in self._registry if self._fires]
        self._plans.want(start.workflow for start in starts if isinstance(start, StartWorkflow))
        self._look()

    def _look(self) -> None:
        """Update the fault of each workflow trigger according to whether its workflow can start."""
        for known in self._registry:
            if isinstance(known.spec.start, StartWorkflow) and known.armed is not None:
                known.fault = self._plans.flaw(known.spec.start.workflow)

    def _workflows(self) -> None:
        """Start the queued firings that a newly loaded or rerouted workflow unblocks."""
        self._look()
        for known in self._registry:
            self._stirred = self._firing.next(known) or self._stirred

    def _hear(self) -> None:
        while self._firing.hear():
            self._stirred = True

    def _stands(self, at_us: int, name: str) -> bool:
        known = self._registry.get(name)
        return known is not None and known.due_us == at_us

    def _schedule(self, known: RegisteredTrigger) -> None:
        """Compute and schedule a trigger's next firing time."""
        when, standing, at_us = known.spec.when, known.standing, None
        if known.armed is not None and not standing.paused:
            if known.armed.cron is not None:
                at_us = known.armed.cron.after(standing.through_us)
            elif isinstance(when, OnTime) and when.at_us > standing.through_us:
                at_us = when.at_us
        known.due_us = at_us
        if at_us is not None:
            heappush(self._times, (at_us, known.spec.name))

    def _due(self) -> None:
        now_us, times = self._table.now_us, self._times
        while times and times[0][0] <= now_us:
            at_us, name = heappop(times)
            known = self._registry.get(name)
            if known is not None and known.due_us == at_us:
                self._decide(known)
                self._schedule(known)

    def _decide(self, known: RegisteredTrigger) -> None:
        now_us, when, standing = self._table.now_us, known.spec.when, known.standing
        assert known.armed is not None
        times = [known.due_us] if known.due_us is not None else []
        if known.armed.cron is not None:
            assert isinstance(when, OnCron)
            times, missed = due(known.armed.cron, standing.through_us, now_us, when.catch_up, when.catch_up_limit)
            standing.missed += missed
        standing.through_us = now_us
        self._registry.touch(known)
        for at_us in times:
            self._firing.fire(known, Occurrence(at_us, f"{known.spec.name}@{at_us}"))

    def _switch(self, known: RegisteredTrigger, *, paused: bool) -> None:
        """Pause or resume a trigger. Cron times missed during the pause are skipped; a one-time trigger still fires."""
        standing, when = known.standing, known.spec.when
        if standing.paused and not paused and not isinstance(when, OnTime):
            standing.through_us = first_through_us(when, self._table.now_us)
        standing.paused = paused
        self._registry.touch(known)
        self._schedule(known)
        self._stirred = self._firing.next(known) or self._stirred

    def _fire_now(self, event: ActOnTrigger, known: RegisteredTrigger) -> None:
        if known.armed is None or known.standing.paused:
            state = "paused" if known.standing.paused else "inactive in this process"
            hint = "resume it first" if known.standing.paused else "start a scheduler"
            self._table.reply(event.token, error=NotPossible("fire", f"trigger {event.name!r}", state, hint))
            return
        table = self._table
        number = table.ids.one(table.now_us)
        table.id_high = max(table.id_high, number)
        self._firing.fire(known, Occurrence(table.now_us, f"{event.name}!{number}"))
        table.reply(event.token, view(known))

    def _changes(self, facts: Facts) -> None:
        if self._state is None:
            return
        old = new = self._state
        for component, key, value in facts:
            if component == _STATE:
                new = placed(new, key, None if value is None else value["value"], gone=value is None)
        self._state = new
        if old is new:
            return
        for known, pattern in self._registry.changing():
            for change in changed(old, new, pattern):
                told = {"key": change.key, "old": change.old, "new": change.new}
                if self._registry.passes(known, {"change": told}):
                    standing = known.standing
                    number = standing.fired + standing.skipped + len(known.waiting)
                    key = f"{known.spec.name}#{number}"
                    self._firing.fire(known, Occurrence(self._table.now_us, key, change=told))
