"""The time in which a scheduler owns its ledger; on a server there may be several."""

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
    """Begins and ends all that only an owner does."""

    def __init__(self, url: str, parts: Wiring, recalls: HandlerResolver, declarations: Declarations) -> None:
        self._url = url
        self._parts = parts
        self._recalls = recalls
        self._declarations = declarations
        self._door = door_of(url, parts)
        self._kept_s, self._looks = math.inf, 0

    async def take(self) -> None:
        """Own the ledger and begin; also again after `lose`.

        Raises:
            LedgerOwned: another one has it.
            LedgerTooNew, LedgerBroken, LedgerUnavailable: as they say.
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
        """Return when it has ended by itself, with the reason."""
        return await self._parts.loop.over()

    async def lose(self) -> None:
        """Another one has the ledger: end what runs here, and be ready to take it again."""
        # What was said and not written is lost, as after a crash.
        self._parts.changes.clear()
        await self.end()
        self._door = door_of(self._url, self._parts)

    def tidy(self) -> None:
        """Nobody writes what is said here while another one has the ledger: it must not grow."""
        self._parts.changes.squeeze()

    def follow(self, facts: Sequence[tuple[str, str, object]], changed_us: Mapping[tuple[str, str], int]) -> None:
        """Know the facts that another owner has; of what was said here and changed there the later one holds."""
        self._parts.changes.give_way(changed_us)
        self._parts.load(facts)
        self._kept_s = retention_of(facts)

    def compare(self) -> None:
        """Warn once of an owner whose retention is shorter at three looks: a new one may still write it."""
        shorter = self._kept_s < (self._parts.settings.retention_s or 0)
        self._looks = self._looks + 1 if shorter else 0
        if self._looks == _LOOKS:
            said = "the owner of this ledger keeps finished work for less than this standby would"
            self._parts.log.warning(said, retention_s=self._kept_s, reason="let this one take over, or tell both")

    async def end(self) -> None:
        """Release the ledger in good order. Safe to call twice."""
        self._declarations.end()
        await self._parts.stop(self._door.shut)
        await self._door.close()
