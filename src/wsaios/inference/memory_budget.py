"""A limit on the memory of all loaded models, kept by unloading the least recently used."""

import asyncio
from typing import Protocol

from wsaios.system.shielding import shielded


class Resident(Protocol):
    """An instance of a model that holds memory."""

    calls: int
    used_s: float

    def evict(self) -> asyncio.Future[None]:
        """Accept no more calls, and unload when the current ones have ended."""


class MemoryBudget:
    """Tracks the size of each loaded instance. `limit_mib` is None for no limit."""

    def __init__(self, limit_mib: int | None = None) -> None:
        self.limit_mib = limit_mib
        self._sizes_mib: dict[Resident, int] = {}
        self._turn = asyncio.Lock()

    async def reserve(self, instance: Resident, size_mib: int) -> None:
        """Unload other instances until this one fits. Callers are served in order; one that has memory keeps it."""
        if instance in self._sizes_mib or not size_mib:
            return
        async with self._turn:
            while victims := self._victims(instance, size_mib):
                await shielded(victims[0].evict())
            self._sizes_mib[instance] = size_mib

    def record(self, instance: Resident, size_mib: int) -> None:
        """Count an instance whose size was unknown until it loaded, and start to unload others if it does not fit."""
        self._sizes_mib[instance] = size_mib
        for victim in self._victims(instance, size_mib):
            victim.evict()

    def release(self, instance: Resident) -> None:
        """Stop counting an instance."""
        self._sizes_mib.pop(instance, None)

    def reset(self) -> None:
        """Prepare for another event loop. Call this when every instance is unloaded."""
        self._turn = asyncio.Lock()

    def _victims(self, instance: Resident, size_mib: int) -> list[Resident]:
        """Return the instances to unload: idle ones before busy ones, and the least recently used first."""
        if self.limit_mib is None:
            return []
        others = [other for other in self._sizes_mib if other is not instance]
        excess_mib = size_mib + sum(self._sizes_mib[other] for other in others) - self.limit_mib
        victims = []
        for candidate in sorted(others, key=lambda other: (other.calls > 0, other.used_s)):
            if excess_mib > 0:
                victims.append(candidate)
                excess_mib -= self._sizes_mib[candidate]
        return victims
