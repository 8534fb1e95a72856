"""What etcd knows about a cluster, for operators and clients."""

import asyncio

import msgspec

from wsaios.config.sections.cluster import ClusterConfig
from wsaios.kernel.errors import ClusterUnavailable
from wsaios.transport.cluster.etcd import Etcd
from wsaios.transport.cluster.members import Member, checks_of, leader_of, prefix_of, read_members, successor_of


class EtcdHealth(msgspec.Struct, frozen=True):
    """One member of etcd. `problem` is empty if it is healthy."""

    url: str
    problem: str


class ClusterStatus(msgspec.Struct, frozen=True):
    """The schedulers of a cluster. Without a quorum of etcd they are unknown, and `members` is empty."""

    name: str
    quorum: bool
    leader: str | None
    successor: str | None
    members: list[Member]
    etcd: list[EtcdHealth]


async def cluster_status(config: ClusterConfig) -> ClusterStatus:
    """Check each member of etcd, and read the schedulers' records."""
    etcd = Etcd(config.etcd)
    try:
        problems = await asyncio.gather(*(etcd.problem_of(url, prefix_of(config.name)) for url in config.etcd))
        members = None if all(problems) else (await read_members(etcd, config.name))[0]
    except ClusterUnavailable:
        members = None
    finally:
        await etcd.close()
    leader, successor = (
        member.id if member else None for member in (leader_of(members or ()), successor_of(members or ()))
    )
    health = list(map(EtcdHealth, config.etcd, problems, strict=True))
    return ClusterStatus(config.name, members is not None, leader, successor, members or [], health)


async def service_addresses(config: ClusterConfig) -> list[str]:
    """Return the URLs of the schedulers' services, the leader's first and those that fail health checks last.

    Raises:
        ClusterUnavailable: no member of etcd has a quorum.
    """
    etcd = Etcd(config.etcd)
    try:
        members, _ = await read_members(etcd, config.name)
    finally:
        await etcd.close()
    leader = leader_of(members)
    failing = {member.id for member in members if any(checks_of(member, members).values())}
    members.sort(key=lambda member: (member.id in failing, member is not leader, member.health == "no ledger"))
    return [member.address for member in members if member.address]
