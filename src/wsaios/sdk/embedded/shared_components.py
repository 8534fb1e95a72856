"""The components of a `Scheduler`, as a handler that runs outside the scheduler's process sees them."""

from collections.abc import Callable
from typing import Any

import msgspec

from wsaios.engines.invoke.leader import LEADER
from wsaios.kernel.errors import NotPossible
from wsaios.kernel.ports.component_calls import ComponentCall, StateAccess, call_of
from wsaios.sdk.client.call_transport import current_attempts
from wsaios.sdk.embedded.loop_binding import LoopBinding, LoopBoundProxy


class ComponentProxy(LoopBoundProxy[Any]):
    """Calls the component in this process or, while `is_remote`, the one of the ledger's leader."""

    def __init__(self, binding: LoopBinding, components: object, name: str, is_remote: Callable[[], bool]) -> None:
        super().__init__(binding, getattr(components, name))
        self._name = name
        self._is_remote = is_remote

    def __getattr__(self, name: str) -> Any:
        attribute = super().__getattr__(name)
        if not self._is_remote():
            return attribute
        if self._name == "state" and hasattr(StateAccess, name):
            return getattr(StateAccess(_send), name)
        if self._name == "relations" and ComponentCall("relations", name, b"").exists:
            return lambda *given, **named: msgspec.json.decode(_send(call_of("relations", name, *given, **named)))
        raise NotPossible("use", f"scheduler.{self._name}.{name}", "only in the scheduler's process, not on a worker")


def _send(call: ComponentCall) -> bytes:
    return LEADER.get().call_component(current_attempts(), call)
