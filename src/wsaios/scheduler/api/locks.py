"""The holder's side of a distributed lock: wait for it, renew its lease, and release it."""

import asyncio
import math
import random
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from secrets import token_hex
from typing import Any, Final

from wsaios.definitions.calls import check_name, seconds
from wsaios.kernel.errors import LockLost, RateLimited, WsaiosError
from wsaios.kernel.tasks.lock import MAX_LEASE_S, MIN_LEASE_S, LockVerb
from wsaios.scheduler.requests import LockAct, Request

LEASE_S: Final = 30.0
_RENEWALS_PER_LEASE: Final = 3
_FIRST_PAUSE_S: Final = 0.01
_MAX_PAUSE_S: Final = 0.25
_RELEASE_TIMEOUT_S: Final = 10.0


class HeldLock:
    """A lock that was acquired.

    Attributes:
        name: the lock's name.
        token: the fencing token, which is larger than that of every earlier holder of this name.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.token = 0
        self._valid_until_s = -math.inf

    @property
    def held(self) -> bool:
        """Whether the lease is still valid, by this process's clock."""
        return time.monotonic() < self._valid_until_s


class LockHolder(HeldLock):
    """Acquires a lock once, renews its lease in the background, and releases it."""

    def __init__(
        self, ask: Callable[[Request[Any]], Awaitable[Any]], name: str, lease_s: float, tenant: str | None
    ) -> None:
        super().__init__(check_name("name", name))
        self._ask = ask
        self._lease_s = seconds("lease_s", lease_s, MIN_LEASE_S, MAX_LEASE_S)
        self._tenant = "" if tenant is None else check_name("tenant", tenant)
        self._id = token_hex(16)
        self._renewing: asyncio.Task[None] | None = None
        self._expiry: asyncio.Timeout | None = None

    async def acquire(self, timeout_s: float | None, pause: Callable[[float], Awaitable[None]] = asyncio.sleep) -> None:
        """Wait for the lock, then renew it in the background. Raises TimeoutError after `timeout_s`."""
        give_up_s = math.inf if timeout_s is None else time.monotonic() + seconds("timeout_s", timeout_s)
        pause_s = _FIRST_PAUSE_S
        while not self.held:
            try:
                await self._extend("acquire")
            except RateLimited as error:
                pause_s = error.retry_after_s
            except asyncio.CancelledError:
                # The lock may have been granted.
                await self.release()
                raise
            if not self.held:
                left_s = give_up_s - time.monotonic()
                if left_s <= 0:
                    raise TimeoutError(f"the lock {self.name!r} was not acquired within {timeout_s:g} s")
                await pause(min(left_s, pause_s * random.uniform(1, 1.5)))  # noqa: S311  # only spreads the waiters
                pause_s = min(pause_s * 2, _MAX_PAUSE_S)
        self._renewing = asyncio.create_task(self._renew(), name="wsaios-lock")

    async def confirm(self) -> None:
        """Renew the lease now, or raise `LockLost` if it has ended. Call it before a change that must happen once."""
        await self._extend("renew")
        if not self.held:
            raise LockLost(self.name)

    async def release(self) -> None:
        """Release the lock. If the scheduler cannot be reached, the lock is released when its lease expires."""
        if self._renewing is not None:
            self._renewing.cancel()
        self._valid_until_s = -math.inf
        with suppress(WsaiosError, TimeoutError):
            async with asyncio.timeout(min(self._lease_s, _RELEASE_TIMEOUT_S)):
                await self._send("release")

    @asynccontextmanager
    async def holding(
        self, timeout_s: float | None, pause: Callable[[float], Awaitable[None]]
    ) -> AsyncIterator[HeldLock]:
        """Hold the lock during the block. If the lease ends first, cancel the block and raise `LockLost`."""
        await self.acquire(timeout_s, pause)
        expiry = asyncio.timeout(max(0.0, self._valid_until_s - time.monotonic()))
        try:
            async with expiry:
                self._expiry = expiry
                yield self
            if not self.held:
                raise LockLost(self.name)
        except TimeoutError:
            if expiry.expired():
                raise LockLost(self.name) from None
            raise
        finally:
            self._expiry = None
            await self.release()

    async def _renew(self) -> None:
        while self.held:
            due_in_s = self._valid_until_s - time.monotonic() - self._lease_s * (1 - 1 / _RENEWALS_PER_LEASE)
            await asyncio.sleep(max(due_in_s, _MAX_PAUSE_S))
            # The leader may be changing; keep trying for as long as the lease lasts.
            with suppress(WsaiosError):
                await self._extend("renew")
            if self._expiry is not None and not self._expiry.expired():
                self._expiry.reschedule(
                    asyncio.get_running_loop().time() + max(0.0, self._valid_until_s - time.monotonic())
                )

    async def _extend(self, verb: LockVerb) -> None:
        """Acquire or renew the lock, and record until when it is held. A lease that has lapsed is not revived."""
        # Count the lease from before the request, so that it never expires later here than in the ledger.
        sent_s = time.monotonic()
        token = await self._send(verb)
        if token and (verb == "acquire" or self.held):
            self.token = token
            self._valid_until_s = sent_s + self._lease_s
        else:
            self._valid_until_s = -math.inf

    async def _send(self, verb: LockVerb) -> int:
        token: int = await self._ask(LockAct(verb, self.name, self._id, self._lease_s, self._tenant))
        return token
