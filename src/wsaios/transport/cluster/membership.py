"""One scheduler's registration in etcd, and its view of the other members."""

import asyncio
import os
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from secrets import token_hex
from typing import Final

import msgspec

from wsaios.config.sections.cluster import ClusterConfig
from wsaios.engines.health.checker import Checker
from wsaios.engines.health.probe import Target
from wsaios.kernel.errors import ClusterUnavailable
from wsaios.kernel.ports.log import Log
from wsaios.transport.cluster.credentials import read_credentials
from wsaios.transport.cluster.etcd import TIMEOUT_S, Etcd
from wsaios.transport.cluster.members import Health, Member, Role, prefix_of, read_members, successor_of

_POLL_S: Final = 0.1
_RETRY_S: Final = 0.5
_RENEWALS_PER_LEASE: Final = 3


class Membership:
    """Keeps a scheduler registered under a lease. It works in the background, so no task ever waits for etcd.

    Attributes:
        address: the URL of the scheduler's service, if it has one.
        other_addresses: the URLs of its other protocols.
    """

    def __init__(self, config: ClusterConfig, describe: Callable[[], tuple[Role, Health, int]], log: Log) -> None:
        """Prepare, without connecting. `describe` returns the scheduler's current role, health and epoch."""
        self.address: str | None = None
        self.other_addresses: tuple[str, ...] = ()
        self._config = config
        self._credentials = read_credentials(config.etcd)
        self._checker = Checker(config.health, self._targets, self._health_changed)
        self._describe = describe
        self._log = log
        self._id = ""
        self._lease = 0
        self._members: list[Member] = []
        self._etcd: Etcd | None = None
        self._tasks: list[asyncio.Task[None]] = []

    def join(self) -> None:
        """Start to register and to watch the other members."""
        self._id = f"{socket.gethostname()}-{os.getpid()}-{token_hex(2)}"
        # A silent member of etcd must leave time to renew the lease through another.
        timeout_s = min(TIMEOUT_S, self._config.lease_s / _RENEWALS_PER_LEASE)
        self._etcd = etcd = Etcd(self._config.etcd, timeout_s, self._credentials)
        self._tasks = [
            asyncio.create_task(self._register(etcd), name="wsaios-cluster-lease"),
            asyncio.create_task(self._watch(etcd), name="wsaios-cluster-watch"),
            asyncio.create_task(self._checker.run(), name="wsaios-cluster-health"),
        ]

    async def leave(self) -> None:
        """End the registration. If etcd is unavailable, it ends with its lease."""
        etcd = self._etcd
        self._etcd = None
        if etcd is None:
            return
        # httpx can swallow a cancellation that arrives while it connects.
        while running := [task for task in self._tasks if task.cancel()]:
            await asyncio.wait(running, timeout=_POLL_S)
        lease = self._lease
        self._lease = 0
        self._members = []
        if lease:
            with suppress(ClusterUnavailable):
                await etcd.revoke(lease)
        await etcd.close()

    def may_take_over(self, free_for_s: float) -> bool:
        """Return whether this standby may acquire a ledger that has had no leader for so long.

        The elected successor may at once. Any other may after one lease, so that neither a successor that fails to
        take over nor the loss of etcd stops the work. That is safe because the ledger admits only one leader.
        """
        elected = successor_of(self._members)
        return (elected is not None and elected.id == self._id) or free_for_s >= self._config.lease_s

    def _targets(self) -> dict[str, Target]:
        others = [member for member in self._members if member.address and member.id != self._id]
        return {member.id: Target(f"{member.address}/readyz") for member in others}

    def _health_changed(self, member: str, problem: str) -> None:
        if problem:
            self._log.warning("a scheduler fails its health checks", member=member, reason=problem)
        else:
            self._log.warning("a scheduler passes its health checks again", member=member)

    async def _register(self, etcd: Etcd) -> None:
        key = prefix_of(self._config.name) + self._id
        stored = None
        renew_at_s = 0.0
        while True:
            try:
                if (now_s := time.monotonic()) >= renew_at_s:
                    if not (self._lease and await etcd.renew(self._lease)):
                        self._lease = await etcd.grant(self._config.lease_s)
                        stored = None
                    renew_at_s = now_s + self._config.lease_s / _RENEWALS_PER_LEASE
                role, health, epoch = self._describe()
                checks = dict(self._checker.verdicts)
                member = Member(self._id, role, health, self.address, epoch, checks, self.other_addresses)
                if member != stored:
                    await etcd.put(key, msgspec.json.encode(member), self._lease)
                    stored = member
            except ClusterUnavailable:
                stored = None
                renew_at_s = 0.0
                await asyncio.sleep(_RETRY_S)
            await asyncio.sleep(_POLL_S)

    async def _watch(self, etcd: Etcd) -> None:
        warned = False
        while True:
            try:
                members, revision = await read_members(etcd, self._config.name)
            except ClusterUnavailable as error:
                if not warned:
                    self._log.warning("etcd is unavailable; work continues without it", reason=error.reason)
                warned = True
                await asyncio.sleep(_RETRY_S)
                continue
            for gone in sorted({member.id for member in self._members} - {member.id for member in members}):
                self._log.warning("a scheduler has left the cluster", member=gone)
            self._members = members
            warned = False
            # A member of etcd that is cut off from the others keeps a watch open and silent, hence the time limit.
            await etcd.wait_for_change(prefix_of(self._config.name), revision, self._config.lease_s)
            await asyncio.sleep(_POLL_S)
