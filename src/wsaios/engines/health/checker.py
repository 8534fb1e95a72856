"""Check a set of servers at intervals, and keep the verdict on each."""

import asyncio
from collections.abc import Callable, Hashable, Mapping

from wsaios.config.sections.health import HealthConfig
from wsaios.engines.health.probe import Target, problem_of


class Checker[K: Hashable]:
    """Checks the servers that `targets` returns. `changed` is told when one becomes unhealthy, or healthy again.

    `passed` is told about every check that a server passes.

    Attributes:
        verdicts: Why each server is unhealthy, or an empty string if it is healthy. One is missing until it has
            passed a check or become unhealthy.
    """

    def __init__(
        self,
        config: HealthConfig,
        targets: Callable[[], Mapping[K, Target]],
        changed: Callable[[K, str], None],
        passed: Callable[[K], None] = lambda _: None,
    ) -> None:
        self.verdicts: dict[K, str] = {}
        self._config = config
        self._targets = targets
        self._changed = changed
        self._passed = passed
        self._failures: dict[K, int] = {}

    def inherit(self, key: K, old: Checker[K], old_key: K) -> None:
        """Continue from what another checker has found for the same server."""
        self._failures[key] = old._failures.get(old_key, 0)
        if old_key in old.verdicts:
            self.verdicts[key] = old.verdicts[old_key]

    async def run(self) -> None:
        """Check all servers after each interval, until cancelled. Returns at once if checks are turned off."""
        due_s = (loop := asyncio.get_running_loop()).time()
        while self._config.check != "none":
            due_s = max(due_s + self._config.interval_s, loop.time())
            await asyncio.sleep(due_s - loop.time())
            await self.check()

    async def check(self) -> None:
        """Check all servers once, concurrently."""
        targets = self._targets()
        for gone in self._failures.keys() - targets.keys():
            del self._failures[gone]
            self.verdicts.pop(gone, None)
        await asyncio.gather(*map(self._check, targets, targets.values(), strict=True))

    async def _check(self, key: K, target: Target) -> None:
        problem = await problem_of(target, self._config)
        self._failures[key] = self._failures.get(key, 0) + 1 if problem else 0
        if not problem or self._failures[key] >= self._config.failures:
            before = self.verdicts.get(key)
            self.verdicts[key] = problem
            if bool(before) != bool(problem):
                self._changed(key, problem)
        if not problem:
            self._passed(key)
