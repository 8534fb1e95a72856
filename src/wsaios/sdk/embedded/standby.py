"""A scheduler beside a live one on the same ledger: it hands work in, and takes over when the other one is gone."""

import asyncio
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from functools import wraps
from typing import Any, Concatenate, Final, ParamSpec, Protocol, TypeVar

import msgspec

from wsaios.kernel.errors import Fenced, LedgerOwned, LedgerUnavailable, NotRunning, WsaiosError
from wsaios.scheduler.runtime.log import Log
from wsaios.scheduler.service.id_set import IdSet
from wsaios.sdk.embedded.ownership import Ownership
from wsaios.sdk.handles import Batch, Task, ranges_of
from wsaios.sdk.remote.client import AsyncClient

P = ParamSpec("P")
T = TypeVar("T")
S = TypeVar("S", bound="CanStandBy")
LOOK_S: Final = 0.2
_AWAY_S: Final = 1.0
_GAP_S: Final = 2.0
_FOLLOW_S: Final = 1.0
_TROUBLE_S: Final = 5.0
_ONCE: Final = frozenset({"submit_many"})


class Standby:
    """Owns a ledger on a server whenever no other one does, and watches the owner by its row while one is there.

    An owner that was replaced, because it stood still for longer than its lease, stands by like any other. One that is
    `drained` would start nothing, and leaves the ledger to others.
    """

    def __init__(self, url: str, ownership: Ownership, log: Log, lease_s: float) -> None:
        # The driver is an extra; whoever stands by has imported it.
        from wsaios.ledger.postgres.connection import SharedConnection  # noqa: PLC0415  # see above
        from wsaios.ledger.postgres.ownership import claim_of  # noqa: PLC0415  # see above

        self.client = AsyncClient(url)
        self.client._expect_owner()  # noqa: SLF001  # no verb for users: a client of their own gives up
        self.waiting = self.taking_over = self.drained = False
        self._link = SharedConnection(url)
        self._claim = claim_of
        self._ownership = ownership
        self._log = log
        self._latest_us: int | None = None
        self._next_s = 0.0
        self._seen = False
        self._lease_s = lease_s
        self._looked_s, self._spared_until_s, self._lapsed = 0.0, 0.0, False
        self._task: asyncio.Task[None] | None = None
        self._ended: asyncio.Future[BaseException] = asyncio.get_running_loop().create_future()

    async def begin(self) -> None:
        """Own the ledger, or stand by. Raises what owning it does, but for LedgerOwned."""
        try:
            await self._ownership.take()
        except LedgerOwned:
            self.waiting = True
            await asyncio.gather(self._announce(), self._follow(), return_exceptions=True)
        self._task = asyncio.get_running_loop().create_task(self._keep(), name="wsaios-standby")

    async def over(self) -> BaseException:
        """Return when it has ended for good, with the reason."""
        return await asyncio.shield(self._ended)

    async def close(self) -> None:
        """Own nothing more, and let go of the server; a takeover that has begun goes on to its end."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)
        await self._link.close()
        await self.client.aclose()

    async def _keep(self) -> None:
        while True:
            if self.waiting:
                await self._watch()
            # Nobody is told of the end before this goes on: whoever is then asks at once whether it is on standby.
            ended = await self._ownership.over()
            if not isinstance(ended, Fenced):
                self._ended.set_result(ended)
                return
            self.waiting, self._latest_us = True, None
            try:
                await _whole(self._ownership.lose())
            except Exception as error:  # noqa: BLE001  # whatever was left behind, it must be ready to take over
                self._log.error("not all that ran here was ended", reason=f"{type(error).__name__}: {error}")

    async def _watch(self) -> None:
        self._looked_s = time.monotonic()
        while True:
            pause_s = LOOK_S
            try:
                free = await self._free()
                if free or time.monotonic() >= self._next_s:
                    # Whatever keeps it from knowing, it must take over.
                    await asyncio.gather(self._follow(), return_exceptions=True)
                if free and not self.drained:
                    await self._take_over()
                    return
            except LedgerOwned:
                # Another one was faster.
                pass
            except LedgerUnavailable:
                pause_s = _AWAY_S
            except Exception as error:  # noqa: BLE001  # nobody else would try again
                reason = str(error) if isinstance(error, WsaiosError) else f"{type(error).__name__}: {error}"
                self._log.error("a scheduler on standby cannot take over", reason=reason, again_in_s=_TROUBLE_S)
                pause_s = _TROUBLE_S
            await asyncio.sleep(pause_s)

    async def _take_over(self) -> None:
        self.taking_over = True
        try:
            await _whole(self._ownership.take())
        finally:
            self.taking_over = False
        self.waiting = False

    async def _free(self) -> bool:
        """Whether nobody owns the ledger; of one that an owner must still make or migrate, only trying tells."""
        try:
            claim = await self._link.ask(self._claim)
        except LedgerUnavailable as error:
            # One that was there and is gone may be about to be restored.
            if not error.unmade or (self._seen and not error.schema):
                raise
            await asyncio.sleep(_AWAY_S)
            return True
        self._seen = True
        spared = self._spares(lapsed=claim.lapsed)
        # After a restart of the server the way to the lock waits for that lease.
        if spared and (await self._link.rows("server_was_away", lease_us=int(self._lease_s * 1e6)))[0][0]:
            spared = False
        await self._announce()
        return claim.free and not spared

    def _spares(self, *, lapsed: bool) -> bool:
        """What kept this one from looking may have kept the owner from renewing its lease: it gets one more, once."""
        now_s = time.monotonic()
        if now_s - self._looked_s > _GAP_S and not self._lapsed:
            self._spared_until_s = now_s + self._lease_s
        self._looked_s, self._lapsed = now_s, lapsed
        return lapsed and now_s < self._spared_until_s

    async def _announce(self) -> None:
        """Have clients that find no owner wait for this one; said at every look, for the session may be a new one.

        It is not taken back at a takeover: a client may have found no owner just before.
        """
        await self._link.rows("standby_announce", willing=not self.drained)

    async def _follow(self) -> None:
        """What `state` and the like know here is what the owner has written, about a second ago."""
        self._ownership.tidy()
        began_s, latest_us, changed = time.monotonic(), self._latest_us, []
        if latest_us is None:
            ((latest_us,),) = await self._link.rows("facts_latest")
        else:
            changed = await self._link.rows("facts_changed", since_us=latest_us)
        if changed or self._latest_us is None:
            facts = await self._link.rows("facts_all")
            self._ownership.follow(
                [(component.decode(), key.decode(), msgspec.json.decode(text)) for component, key, text in facts],
                {(component.decode(), key.decode()): at_us for component, key, at_us in changed},
            )
            self._latest_us = max([latest_us, *(at_us for *_, at_us in changed)])
        self._ownership.compare()
        # However many there are, it is busy with them for a small part of the time.
        self._next_s = time.monotonic() + max(_FOLLOW_S, 20 * (time.monotonic() - began_s))


async def _whole(work: Awaitable[None]) -> None:
    """Go on to the end, also when cancelled."""
    going = asyncio.ensure_future(work)
    try:
        await asyncio.shield(going)
    except asyncio.CancelledError:
        await asyncio.gather(going, return_exceptions=True)
        raise


class CanStandBy(Protocol):
    """A scheduler that may be on standby."""

    @property
    def standby(self) -> Standby | None:
        """What it does meanwhile; None: it never does."""


def or_handed_in(
    verb: Callable[Concatenate[S, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[S, P], Coroutine[Any, Any, T]]:
    """A verb that goes to the owner, as from any client, while this scheduler is on standby.

    Also when it comes to that in the middle of it and nothing has been done; but rows that were read are gone.
    """
    name = verb.__name__

    @wraps(verb)
    def call(self: S, /, *arguments: P.args, **options: P.kwargs) -> Coroutine[Any, Any, T]:
        standby = self.standby
        if standby is None:
            return verb(self, *arguments, **options)
        if standby.waiting:
            handed: Coroutine[Any, Any, T] = getattr(standby.client, name)(*arguments, **options)
            return handed
        return verb(self, *arguments, **options) if name in _ONCE else here(self, standby, *arguments, **options)

    async def here(self: S, standby: Standby, /, *arguments: P.args, **options: P.kwargs) -> T:
        try:
            return await verb(self, *arguments, **options)
        except (Fenced, NotRunning):
            # This may be the very moment in which it ended.
            await asyncio.sleep(0)
            if not standby.waiting:
                raise
        handed: T = await getattr(standby.client, name)(*arguments, **options)
        return handed

    return call


async def or_heard_of(standby: Standby, tasks: Batch | list[Task], ends: AsyncIterator[int]) -> AsyncIterator[int]:
    """The ids that `ends` brings; from when this scheduler is on standby the others, as any client hears of them."""
    places = IdSet(ranges_of(tasks))
    if not standby.waiting:
        try:
            async for number in ends:
                places.mark(number)
                yield number
        except (Fenced, NotRunning):
            # As for verbs.
            await asyncio.sleep(0)
            if not standby.waiting:
                raise
        else:
            return
    async for task in standby.client.as_completed(tasks):
        if places.mark(task.number):
            yield task.number
