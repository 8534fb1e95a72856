"""Acquire and release ownership of the ledger. On PostgreSQL a scheduler may do so several times."""

import math
from collections.abc import Mapping, Sequence
from typing import Final

from wsaios.bootstrap.wiring import Wiring
from wsaios.scheduler.runtime.prune import retention_of
from wsaios.sdk.definitions import HandlerResolver, recall_triggers
from wsaios.sdk.triggers import Declarations
from wsaios.transport.connect import door_of

_LOOKS: Final = 3


class Ownership:
    """Starts and stops everything that runs only while this scheduler owns the ledger."""

    def __init__(self, url: str, parts: Wiring, recalls: HandlerResolver, declarations: Declarations) -> None:
        self._url = url
        self._parts = parts
        self._recalls = recalls
        self._declarations = declarations
        self._door = door_of(url, parts)
        self._kept_s, self._looks = math.inf, 0

    async def take(self) -> None:
        """Acquire the ledger and start running work; may be called again after `lose`.

        Raises:
            LedgerOwned: another scheduler owns the ledger.
            LedgerTooNew, LedgerBroken, LedgerUnavailable: the ledger cannot be opened.
        """
        opening = await self._parts.start(self._parts.settings.who, self._declarations.specs())
        try:
            await self._recalls.now({run.version for run in opening.runs})
            await self._declarations.begin()
            await recall_triggers(self._parts.service.triggers, self._parts.log)
            await self._door.open()
        except BaseException:
            self._declarations.end()
            await self._parts.stop()
            raise

    async def over(self) -> BaseException:
        """Wait until the scheduler loop has stopped by itself, and return the cause."""
        return await self._parts.loop.over()

    async def lose(self) -> None:
        """Stop local work after another scheduler took the ledger, and prepare to acquire it again."""
        # Uncommitted changes to facts are lost, as in a crash.
        self._parts.changes.clear()
        await self.end()
        self._door = door_of(self._url, self._parts)

    def tidy(self) -> None:
        """Coalesce local changes to facts; a standby commits none, so they would grow without bound."""
        self._parts.changes.squeeze()

    def follow(self, facts: Sequence[tuple[str, str, object]], changed_us: Mapping[tuple[str, str], int]) -> None:
        """Load the facts of the current owner. If a fact was changed both here and there, the later change wins."""
        self._parts.changes.give_way(changed_us)
        self._parts.load(facts)
        self._kept_s = retention_of(facts)

    def compare(self) -> None:
        """Warn once if the owner's retention is shorter than this scheduler's.

        The warning needs three consecutive polls, because a new owner may not have stored its retention yet.
        """
        shorter = self._kept_s < (self._parts.settings.retention_s or 0)
        self._looks = self._looks + 1 if shorter else 0
        if self._looks == _LOOKS:
            message = "the owner of this ledger has a shorter retention than this standby"
            hint = "let this scheduler take over, or give both the same retention"
            self._parts.log.warning(message, retention_s=self._kept_s, reason=hint)

    async def end(self) -> None:
        """Shut down and release the ledger. Safe to call twice."""
        self._declarations.end()
        await self._parts.stop(self._door.shut)
        await self._door.close()
