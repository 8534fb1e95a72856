"""Durable access to the state and the relations, for other processes."""

from collections.abc import Sequence
from itertools import accumulate
from typing import Any

from wsaios.kernel.codec.json_value import same
from wsaios.kernel.errors import Unacknowledged, WsaiosError
from wsaios.kernel.ports.component_calls import ComponentCall
from wsaios.kernel.ports.components import ComponentSet
from wsaios.kernel.ports.events import Barrier
from wsaios.kernel.ports.ledger import FactLog
from wsaios.kernel.state_value import STATE, StateChange, StoredValue, parts_of
from wsaios.kernel.views import moment
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.posting import post
from wsaios.scheduler.service.storage.async_reads import AsyncReads


class ComponentCallService:
    """Answers calls of the components' methods once what they read or wrote is durable.

    `components` is None in a client that only reads the ledger.
    """

    def __init__(self, loop: Loop, reads: AsyncReads) -> None:
        self._loop = loop
        self._reads = reads
        self.components: ComponentSet | None = None

    async def call(self, call: ComponentCall) -> bytes:
        """Return the JSON of the method's result.

        Raises:
            InvalidInput, VersionConflict, NotRunning: nothing was changed.
            Unacknowledged: the change was made, but may not be durable.
        """
        if not self._loop.running():
            raise self._loop.not_running()
        answer = call.answer(self.components)
        try:
            # Reads wait too: after a crash, a version that was not durable could be given to another value.
            await post(self._loop, Barrier)
        except WsaiosError as error:
            if call.writes:
                raise Unacknowledged(str(error)) from error
            raise
        return answer

    async def history(self, key: str) -> list[StateChange]:
        """Return the changes of a state key that the ledger's fact log has, newest first.

        Raises:
            InvalidInput: the key is invalid.
        """
        parts = parts_of(key)
        if self.components is not None and self._loop.running():
            await post(self._loop, Barrier)
        logs = []
        for depth, holder in enumerate(accumulate(parts, "{}.{}".format), start=1):
            if log := (await self._reads.asked(FactLog(STATE, holder))).facts:
                logs.append((log, parts[depth:]))
        if not logs:
            return []
        # The key may be inside a dict that was set as one value: use the fact that holds it now, or held it last.
        return _changes(*max(logs, key=lambda log: (log[0][-1][0] is not None, log[0][-1][1])))[::-1]


def _changes(log: Sequence[tuple[Any, int]], inside: Sequence[str]) -> list[StateChange]:
    """Return how the value at the path `inside` a fact changed, given that fact's (stored value, time) pairs."""
    changes: list[StateChange] = []
    for stored, at_us in log:
        fact = StoredValue(None, 0) if stored is None else StoredValue(**stored)
        value = fact.value
        version = fact.version
        for part in inside:
            value, version = (value[part], version) if isinstance(value, dict) and part in value else (None, 0)
        last_value, last_version = (changes[-1].value, changes[-1].version) if changes else (None, 0)
        if bool(version) != bool(last_version) or not same(value, last_value):
            changes.append(StateChange(value, version, moment(at_us)))
    return changes
