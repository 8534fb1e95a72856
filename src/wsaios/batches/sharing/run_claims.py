"""Locks that keep two runs in one folder from writing the same file or submitting the same batch.

They are files beside a SQLite ledger. So they outlast a change of the ledger's leader, and end when a run is killed.
"""

import asyncio
import hashlib
import os
import time
from collections.abc import Callable
from pathlib import Path

from wsaios.batches.hosts.driver import TICK_S
from wsaios.batches.plan.planner import BatchPlan
from wsaios.kernel.errors import LedgerOwned
from wsaios.kernel.message import option
from wsaios.ledger.leadership import LeaderLock, current_holder


class Claims:
    """The locks of one run, which is called `who`, on the ledger in the file `ledger`. `name` is for messages."""

    def __init__(self, name: str, ledger: Path, who: str) -> None:
        self._name = name
        self._ledger = ledger
        self._holder = current_holder("owner", who, time.time_ns() // 1000)
        self._held: list[LeaderLock] = []

    async def acquire(self, plan: BatchPlan, wait: Callable[[LedgerOwned, str], None]) -> None:
        """Take the locks. While another run has the same batch, keep calling `wait`, which may raise to give up.

        Raises:
            LedgerOwned: another run writes the same file.
        """
        try:
            if plan.files is not None:
                self._take(os.fsencode(plan.files.results))
        except LedgerOwned as error:
            advice = f"it writes {plan.request.out} too, so wait until it has finished, or name another "
            raise LedgerOwned(self._name, error.owner, advice + option("out")) from None
        while True:
            try:
                self._take(plan.key.encode())
            except LedgerOwned as error:
                wait(error, "it runs the same batch")
                await asyncio.sleep(TICK_S)
            else:
                return

    def release(self) -> None:
        """Release the locks, and delete their files."""
        while self._held:
            self._held.pop().remove()

    def _take(self, subject: bytes) -> None:
        name = f"{self._ledger.name}.{hashlib.sha256(subject).hexdigest()[:16]}.lock"
        lock = LeaderLock(self._name, self._ledger.with_name(name))
        lock.acquire(self._holder, 0.0)
        self._held.append(lock)
