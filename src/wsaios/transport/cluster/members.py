"""The record that each scheduler keeps in etcd, and what follows from all of them."""

from collections.abc import Sequence
from contextlib import suppress
from typing import Literal

import msgspec

from wsaios.transport.cluster.etcd import Etcd

Role = Literal["leader", "standby"]
Health = Literal["healthy", "drained", "no ledger"]


class Member(msgspec.Struct, frozen=True):
    """A running scheduler, as it describes itself.

    Attributes:
        id: its host, its process id and a random suffix.
        address: the URL of its service, if it has one.
        epoch: the ledger's epoch if it is the leader, else 0.
        checks: why each other member fails this one's health checks, or an empty string if it passes them.
        other_addresses: the URLs of its gRPC service, MQTT broker and Kafka topics, if it has them.
    """

    id: str
    role: Role
    health: Health = "healthy"
    address: str | None = None
    epoch: int = 0
    checks: dict[str, str] = {}
    other_addresses: tuple[str, ...] = ()


def prefix_of(cluster: str) -> str:
    """Return what precedes the keys of a cluster's members."""
    return f"/wsaios/{cluster}/members/"


async def read_members(etcd: Etcd, cluster: str) -> tuple[list[Member], int]:
    """Return the members in the order in which they registered, and etcd's revision. Other values are skipped."""
    values, revision = await etcd.values(prefix_of(cluster))
    members = []
    for value in values:
        with suppress(ValueError, msgspec.DecodeError):
            members.append(msgspec.json.decode(value, type=Member))
    return members, revision


def leader_of(members: Sequence[Member]) -> Member | None:
    """Return the leader. One that was replaced stays registered until its lease ends, so the epoch decides."""
    return max((member for member in members if member.role == "leader"), key=lambda member: member.epoch, default=None)


def checks_of(member: Member, members: Sequence[Member]) -> dict[str, str]:
    """Return the verdict on a member of each other member that has one: a problem, or an empty string."""
    return {checker.id: checker.checks[member.id] for checker in members if member.id in checker.checks}


def successor_of(members: Sequence[Member]) -> Member | None:
    """Return the member that is elected to lead next: the healthy standby that registered first."""
    return next((member for member in members if member.role == "standby" and member.health == "healthy"), None)
