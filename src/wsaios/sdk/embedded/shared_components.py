"""The components of a `Scheduler`, as a handler that runs outside the scheduler's process sees them."""

from collections.abc import Callable
from typing import Any

import msgspec

from wsaios.engines.invoke.owner import IN_JOINED_COMMAND, OWNER
from wsaios.kernel.errors import NotPossible
from wsaios.kernel.ports.component_calls import ComponentCall, StateAccess, call_of, only_reads
from wsaios.sdk.embedded.loop_binding import LoopBinding, LoopBoundProxy
from wsaios.sdk.remote.call_client import current_attempts


class ComponentProxy(LoopBoundProxy[Any]):
    """Calls the component in this process or, while `is_remote`, the one of the ledger's owner.

    The steps of a joined ``workflow run`` keep a component that their module has changed. Their leader is another
    scheduler, which lacks what the module has put there.
    """

    def __init__(self, binding: LoopBinding, components: object, name: str, is_remote: Callable[[], bool]) -> None:
        super().__init__(binding, getattr(components, name))
        self._name = name
        self._is_remote = is_remote
        self._was_changed_here = False

    def __getattr__(self, name: str) -> Any:
        attribute = super().__getattr__(name)
        if not self._is_remote():
            if not only_reads(self._name, name):
                self._was_changed_here = True
            return attribute
        if self._was_changed_here and IN_JOINED_COMMAND.get():
            return attribute
        if self._name == "state" and hasattr(StateAccess, name):
            return getattr(StateAccess(_send), name)
        if self._name == "relations" and ComponentCall("relations", name, b"").exists:
            return lambda *given, **named: msgspec.json.decode(_send(call_of("relations", name, *given, **named)))
        raise NotPossible("use", f"scheduler.{self._name}.{name}", "only in the scheduler's process, not on a worker")


def _send(call: ComponentCall) -> bytes:
    return OWNER.get().call_component(current_attempts(), call)
