"""Compare the stored triggers with those that the code declares, and stop any that were left behind."""

import shlex
from collections.abc import Iterable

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

    def set_application(self, name: str, declared: Iterable[TriggerSpec]) -> None:
        """Note the triggers that this leader's code declares, and the name of its application if it has one."""
        self._application = name
        self._declared_in_code = {spec.name: spec for spec in declared}

    def application_of(self, name: str) -> str:
        """Return the name of the application if its code declares this trigger, or else an empty string."""
        return self._application if name in self._declared_in_code else ""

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
                remove = f"wsaios trigger remove {shlex.quote(name)}"
                reason = f"it resumes if it is declared again; to delete it, run `{remove}`"
                message = "stopped a trigger that the application no longer declares"
                self._table.warn(message, trigger=name, reason=reason)
