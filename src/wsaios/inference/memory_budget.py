"""A limit on the memory of the loaded models on each device, kept by unloading the least recently used.

Idle instances go first, and then busy ones as their calls finish. Built-in models don't count, and neither does a
user's class without `memory_mib`. A model fails to load if its `pool_size` instances don't fit together.
"""

import asyncio
from collections.abc import Sequence
from typing import NamedTuple, Protocol

from wsaios.system.shielding import shielded


class Resident(Protocol):
    """An instance of a model that holds memory."""

    calls: int
    used_s: float

    def evict(self) -> asyncio.Future[None]:
        """Accept no more calls, and unload when the current ones have ended."""


class _Use(NamedTuple):
    device: str | None
    size_mib: int


class MemoryBudget:
    """Tracks the size of each loaded instance. One whose device is unknown counts on every device.

    Attributes:
        limit_mib: The limit for each device; None for no limit.
        choosing: Held while an instance loads onto the GPU with the most free memory, so the next sees its weights.
    """

    def __init__(self, limit_mib: int | None = None) -> None:
        self.limit_mib = limit_mib
        self.choosing = asyncio.Lock()
        self._uses: dict[Resident, _Use] = {}
        self._turn = asyncio.Lock()

    async def reserve(self, instance: Resident, size_mib: int, devices: Sequence[str]) -> None:
        """Unload other instances until this one fits on the emptiest of the `devices` that it may get, if known.

        Callers are served in order; one that has memory keeps it.
        """
        if instance in self._uses or not size_mib:
            return
        async with self._turn:
            emptiest = min(devices, key=lambda device: self._total_mib(self._others(instance, device)), default=None)
            use = _Use(emptiest, size_mib)
            while victims := self._victims(instance, use):
                await shielded(victims[0].evict())
            self._uses[instance] = use

    def record(self, instance: Resident, size_mib: int, device: str | None) -> None:
        """Count the size that an instance turned out to have, and start to unload others if it does not fit."""
        use = self._uses[instance] = _Use(device, size_mib)
        for victim in self._victims(instance, use):
            victim.evict()

    def release(self, instance: Resident) -> None:
        """Stop counting an instance."""
        self._uses.pop(instance, None)

    def reset(self) -> None:
        """Prepare for another event loop. Call this when every instance is unloaded."""
        self.choosing = asyncio.Lock()
        self._turn = asyncio.Lock()

    def _others(self, instance: Resident, device: str | None) -> list[Resident]:
        """Return the other instances that may be on a device."""
        return [
            other
            for other, use in self._uses.items()
            if other is not instance and (device is None or use.device in {device, None})
        ]

    def _total_mib(self, instances: list[Resident]) -> int:
        return sum(self._uses[instance].size_mib for instance in instances)

    def _victims(self, instance: Resident, use: _Use) -> list[Resident]:
        """Return the instances to unload: idle ones before busy ones, and the least recently used first."""
        if self.limit_mib is None:
            return []
        others = self._others(instance, use.device)
        excess_mib = use.size_mib + self._total_mib(others) - self.limit_mib
        victims = []
        for candidate in sorted(others, key=lambda other: (other.calls > 0, other.used_s)):
            if excess_mib > 0:
                victims.append(candidate)
                excess_mib -= self._uses[candidate].size_mib
        return victims
