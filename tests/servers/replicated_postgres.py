"""A PostgreSQL primary and an asynchronous replica behind one address."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from tests.servers.postgres import USER, served


class ReplicatedPostgres:
    """Two servers that swap their roles at each failover. `url` names both, and clients find the primary."""

    def __init__(self, primary, replica, starter):
        self._starter = starter
        self.primary = primary
        self.replica = replica
        self.url = f"postgresql://{USER}@127.0.0.1:{primary.port},127.0.0.1:{replica.port}/postgres"
        replica.crash()

    def begin_lag(self):
        """Start a replica that has all commits until now, and gets no later one."""
        # A server dies with the thread that started it, and the caller's thread may end with its test.
        self._starter.submit(self.replica.replicate, self.primary).result()
        self.replica.fall_behind()

    def fail_over(self):
        """Crash the primary, and promote the replica."""
        self.primary.crash()
        self.replica.promote()
        self.primary, self.replica = self.replica, self.primary


@contextmanager
def replicated():
    with ThreadPoolExecutor(1) as starter, served(durable=False) as primary, served(durable=False) as replica:
        yield ReplicatedPostgres(primary, replica, starter)
