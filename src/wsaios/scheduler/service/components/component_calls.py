"""Durable access to the state and the relations, for other processes."""

from collections.abc import Sequence
from typing import Any, NamedTuple

from wsaios.kernel.codec.json_value import same
from wsaios.kernel.errors import Unacknowledged, WsaiosError
from wsaios.kernel.goals.state_value import STATE, StateChange, StoredValue, parts_of
from wsaios.kernel.ports.component_calls import ComponentCall
from wsaios.kernel.ports.components import ComponentSet
from wsaios.kernel.ports.events import Barrier
from wsaios.kernel.ports.ledger import FactLog
from wsaios.kernel.reports.views import moment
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
        # The key may be inside a dict that was set as one value, so read the logs of the keys above it too.
        holders = []
        for depth in range(1, len(parts) + 1):
            log = (await self._reads.asked(FactLog(STATE, ".".join(parts[:depth])))).facts
            if log:
                holders.append(_Holder(log, parts[depth:]))
        if not holders:
            return []
        holder = max(holders, key=_recency)
        return _changes(holder.log, holder.inside)[::-1]


class _Holder(NamedTuple):
    """A fact that may hold a key: its (stored value, time) pairs, oldest first, and the key's path inside it."""

    log: Sequence[tuple[Any, int]]
    inside: Sequence[str]


def _recency(holder: _Holder) -> tuple[bool, int]:
    """Rank the fact that holds a key now highest, and otherwise the one that held it last."""
    stored, at_us = holder.log[-1]
    return stored is not None, at_us


def _changes(log: Sequence[tuple[Any, int]], inside: Sequence[str]) -> list[StateChange]:
    """Return how the value at the path `inside` a fact changed, given that fact's (stored value, time) pairs."""
    changes: list[StateChange] = []
    for stored, at_us in log:
        fact = StoredValue(None, 0) if stored is None else StoredValue(**stored)
        value = fact.value
        version = fact.version
        for part in inside:
            if isinstance(value, dict) and part in value:
                value = value[part]
            else:
                value = None
                version = 0
        last_value, last_version = (changes[-1].value, changes[-1].version) if changes else (None, 0)
        # Version 0 means that the key has no value.
        if bool(version) != bool(last_version) or not same(value, last_value):
            changes.append(StateChange(value, version, moment(at_us)))
    return changes
