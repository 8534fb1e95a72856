"""The hosts that outbound calls may reach although their addresses are not public."""

import re
from collections.abc import Iterable
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Final, Self

import msgspec

from wsaios.kernel.errors import InvalidInput

_NAME: Final = re.compile(r"(?![\d.]+$)[a-z0-9_-]+(\.[a-z0-9_-]+)*")


class PrivateHosts(msgspec.Struct, frozen=True):
    """Host names and networks, or `every` host."""

    names: frozenset[str] = frozenset()
    networks: tuple[IPv4Network | IPv6Network, ...] = ()
    every: bool = False

    @classmethod
    def of(cls, entries: Iterable[object]) -> Self:
        """Parse host names, addresses and networks, or raise `InvalidInput`."""
        names = set()
        networks = []
        for entry in entries:
            text = _normal(str(entry))
            try:
                networks.append(ip_network(text))
            except ValueError:
                if not isinstance(entry, str) or not _NAME.fullmatch(text):
                    reason = "is not a host name, an address or a network such as 10.2.0.0/16; give no scheme or port"
                    raise InvalidInput("http_private_hosts", f"{entry!r:.80} {reason}") from None
                names.add(text)
        return cls(frozenset(names), tuple(networks))

    def allow(self, host: str, address: str) -> bool:
        """Return whether a call to `host`, which has resolved to `address`, is allowed."""
        if self.every or _normal(host) in self.names:
            return True
        try:
            return any(ip_address(address) in network for network in self.networks)
        except ValueError:
            return False


ALL_HOSTS: Final = PrivateHosts(every=True)
NO_HOSTS: Final = PrivateHosts()


def _normal(host: str) -> str:
    return host.lower().removesuffix(".")
