"""Hosts in network namespaces, joined by a bridge in one more namespace. Nothing has a route out of them."""

import os
import secrets
import signal
import subprocess
from contextlib import contextmanager, suppress

from tests.servers.postgres import tied

HUB = "hub"
"""The namespace of the bridge and the client."""
ETCD = ("etcd1", "etcd2", "etcd3")
SCHEDULERS = ("scheduler1", "scheduler2")
WORKERS = ("worker1", "worker2", "worker3")
HOSTS = ("postgres", "redis", *ETCD, *SCHEDULERS, *WORKERS)


class NoNamespaces(Exception):
    """This process may not make network namespaces."""


def address(host):
    """Return a host's address, from the range that RFC 5737 reserves for documentation."""
    return f"192.0.2.{_number(host)}"


class Network:
    """The namespaces whose names start with `prefix`."""

    def __init__(self, prefix):
        self.prefix = prefix

    def on(self, host, *command):
        """Return a command line that runs on a host, and ends with this process."""
        return [*tied("KILL"), "ip", "netns", "exec", self.prefix + host, *map(str, command)]

    def cut(self, host):
        """Drop all packets from and to a host. Its link stays up, so it notices only silence."""
        self._ip(HUB, f"link set {host} nomaster")

    def heal(self, host):
        """Undo `cut`."""
        self._ip(HUB, f"link set {host} master bridge0")

    def reboot(self, host):
        """Kill a host's processes and forget its connections, without telling their other ends."""
        self._ip(HUB, f"link delete {host}")
        self.remove(host)
        self.add(host)

    def add(self, host):
        """Make a host. The hub comes first."""
        _run("ip", "netns", "add", self.prefix + host)
        # A fixed hardware address keeps the neighbours' caches valid after a reboot.
        hardware = f"address 02:00:00:00:00:{_number(host):02x}"
        device = "bridge0" if host == HUB else "eth0"
        if host == HUB:
            self._ip(HUB, f"link add {device} {hardware} type bridge")
        else:
            peer = f"peer name {device} {hardware} netns {self.prefix}{host}"
            self._ip(HUB, f"link add {host} type veth {peer}", f"link set {host} master bridge0 up")
        self._ip(host, "link set lo up", f"address add {address(host)}/24 dev {device}", f"link set {device} up")

    def remove(self, host):
        """Kill the processes of a host and delete it, if it exists."""
        with suppress(subprocess.CalledProcessError):
            for pid in _run("ip", "netns", "pids", self.prefix + host).split():
                with suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)
        with suppress(subprocess.CalledProcessError):
            _run("ip", "netns", "delete", self.prefix + host)

    def _ip(self, host, *lines):
        _run("ip", "-netns", self.prefix + host, "-batch", "-", text="\n".join(lines))


@contextmanager
def made_network():
    """Make all hosts, and remove them with their processes afterwards. Raises `NoNamespaces`."""
    network = Network(f"wsaios-{os.getpid()}-{secrets.token_hex(2)}-")
    try:
        try:
            for host in (HUB, *HOSTS):
                network.add(host)
        except subprocess.CalledProcessError as error:
            reason = error.stderr.strip().partition("\n")[0]
            raise NoNamespaces(
                f"cannot make network namespaces ({reason}); this needs root with CAP_SYS_ADMIN and CAP_NET_ADMIN"
            ) from None
        yield network
    finally:
        for host in (HUB, *HOSTS):
            network.remove(host)


def _number(host):
    return (HUB, *HOSTS).index(host) + 1


def _run(*command, text=""):
    return subprocess.run(command, input=text, capture_output=True, text=True, check=True).stdout
