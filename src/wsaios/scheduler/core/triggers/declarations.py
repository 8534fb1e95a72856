"""Compare the stored triggers with those that the code declares, to find any that were left behind."""

import shlex
from collections.abc import Iterable

from wsaios.definitions.triggers.targets import reads_name
from wsaios.kernel.workflows.trigger import TriggerSpec
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.triggers.registry import RegisteredTrigger, TriggerRegistry
from wsaios.scheduler.core.triggers.views import state_of


class Declarations:
    """Knows which triggers this leader's code declares."""

    def __init__(self, table: TaskTable, registry: TriggerRegistry) -> None:
        self._table = table
        self._registry = registry
        self._application = ""
        self._declared_in_code: dict[str, TriggerSpec] = {}
        # The triggers that were stored before this leader started, and have been neither declared nor reported since.
        self._undeclared: dict[str, RegisteredTrigger] = {}

    def set_application(self, name: str, declared: Iterable[TriggerSpec]) -> None:
        """Note the triggers that this leader's code declares, and the name of its application if it has one."""
        self._application = name
        self._declared_in_code = {spec.name: spec for spec in declared}

    def application_of(self, name: str) -> str:
        """Return the name of the application if its code declares this trigger, or else an empty string."""
        return self._application if name in self._declared_in_code else ""

    def note_declared(self, spec: TriggerSpec, *, is_new: bool) -> None:
        """Note a trigger that is declared while the leader runs, and warn if it looks like a renamed one."""
        self._undeclared.pop(spec.name, None)
        if is_new and not spec.owner:
            self._warn_of_duplicates(spec)

    def note_removed(self, name: str) -> None:
        """Note that a trigger is gone, so that no warning names it."""
        self._undeclared.pop(name, None)

    def _is_dropped(self, trigger: RegisteredTrigger) -> bool:
        """Return whether this leader's application has declared a trigger that may still fire, and no longer does."""
        is_own = bool(self._application) and trigger.status.application == self._application
        return is_own and trigger.spec.name not in self._declared_in_code and state_of(trigger) != "done"

    def stop_dropped(self) -> None:
        """Stop each trigger that the application no longer declares, until something declares it again."""
        for trigger in self._registry:
            status = trigger.status
            if self._is_dropped(trigger) and not status.stopped:
                status.stopped = True
                status.stays_paused = status.paused
                status.paused = True
                self._registry.touch(trigger)
                name = trigger.spec.name
                reason = f"it resumes if it is declared again; to delete it, run `{_remove_command(name)}`"
                message = "stopped a trigger that the application no longer declares"
                self._table.warn(message, trigger=name, reason=reason)

    def warn_of_undeclared(self) -> None:
        """Warn of each stored trigger that starts the same work at the same times as one that the code declares.

        Such a trigger is not known to be this application's, so it isn't stopped. It was declared after the start, by a
        script at another path, or by a program with its own scheduler under release 0.16.0.
        """
        for trigger in self._registry:
            if trigger.spec.name not in self._declared_in_code and state_of(trigger) != "done":
                self._undeclared[trigger.spec.name] = trigger
        for spec in self._declared_in_code.values():
            self._warn_of_duplicates(spec)

    def _warn_of_duplicates(self, spec: TriggerSpec) -> None:
        """Warn of each undeclared trigger that starts the same work at the same times as `spec`."""
        for name, trigger in list(self._undeclared.items()):
            if _is_duplicate(trigger, spec) and not trigger.status.paused:
                del self._undeclared[name]
                command = _remove_command(name)
                reason = f"it fires as well as {spec.name}; if you renamed it, remove the old one with `{command}`"
                self._table.warn("a stored trigger duplicates a declared one", trigger=name, reason=reason)


def _is_duplicate(trigger: RegisteredTrigger, spec: TriggerSpec) -> bool:
    stored = trigger.spec
    if (spec.when, spec.start, spec.owner) != (stored.when, stored.start, stored.owner):
        return False
    return trigger.compiled is None or not reads_name(trigger.compiled.ready)


def _remove_command(name: str) -> str:
    return f"wsaios trigger remove {shlex.quote(name)}"
