"""The programs of the cluster, each on its own host. Use this module in the hub's namespace."""

import asyncio
import inspect
import os
import secrets
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress

import asyncpg

from tests.acceptance.chaos.cluster.jobs import HANDLER
from tests.acceptance.chaos.cluster.network import ETCD, HOSTS, SCHEDULERS, WORKERS, address
from tests.acceptance.crash.postgres_rows import fetch
from tests.servers import postgres
from wsaios.config.sections.cluster import ClusterConfig
from wsaios.transport.cluster.status import cluster_status

TIMEOUT_S = 120
SILENCE_S = 10
"""A worker is lost after this long, which a busy machine must not cause."""
LEDGER = f"postgresql://{postgres.USER}@{address('postgres')}:5432/postgres"
DISCOVERY = f"etcd://{','.join(f'{address(host)}:2379' for host in ETCD)}/default"
_ETCD = ClusterConfig(tuple(f"http://{address(host)}:2379" for host in ETCD))
_SLOTS = 60
"""Two workers can hold a round's long calls, and still run short ones."""
_CONFIG = """\
[lanes.remote]
engine = "celery"
broker = "redis://{redis}:6379/0"
handlers = ["{handler}"]
heartbeat_s = 1
missed_heartbeats = {missed}
adopt_s = {adopt_s}

[cluster]
etcd = {etcd}
"""


class Violation(Exception):
    """The cluster did not recover, or one of its processes ended by itself."""


class Hosts:
    """Starts, kills and observes the programs. Their files and logs are in `folder`."""

    def __init__(self, network, folder, adopt_s):
        self.network, self.folder, self.key = network, folder, secrets.token_hex()
        self._processes = {}
        self._secret = secrets.token_hex()
        settings = {"redis": address("redis"), "handler": HANDLER, "etcd": list(_ETCD.etcd)}
        (folder / "wsaios.toml").write_text(_CONFIG.format(missed=SILENCE_S, adopt_s=adopt_s, **settings))

    async def start(self):
        """Start the programs that are not running, and wait for etcd, a leader and a standby."""
        self._start(host for host in HOSTS if host not in SCHEDULERS)
        await self.until("PostgreSQL to start", self._database_answers)
        self._start(SCHEDULERS)
        await self.until("etcd to list a healthy leader and standby", self._complete)

    def stop(self):
        """End all programs."""
        if database := self._processes.pop("postgres", None):
            # SIGKILL would leave its shared memory behind.
            database.send_signal(signal.SIGQUIT)
            database.wait()
        self.kill(*self._processes)

    def kill(self, *hosts):
        """Kill the programs of these hosts."""
        for host in hosts:
            process = self._processes.pop(host)
            process.kill()
            process.wait()

    def reboot(self, host):
        """End a host as a power cut would, and bring it back without its program."""
        self.network.cut(host)
        self.kill(host)
        self.network.reboot(host)

    def restart_exited(self, hosts):
        """Start those of the hosts' programs again that have exited, as a supervisor would, and return their hosts."""
        exited = [host for host in hosts if self._processes[host].poll() is not None]
        self.kill(*exited)
        self._start(exited)
        return exited

    @contextmanager
    def replacing_redis(self, *options):
        """Run a second Redis on the broker's host. After the block it replaces the first, which is killed."""
        with (self.folder / "redis.log").open("ab") as log:
            command = self.network.on("redis", *self._command("redis"), *options)
            process = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            yield
        finally:
            self.kill("redis")
            self._processes["redis"] = process

    def signal(self, host, number):
        """Send a signal to a host's program."""
        self._processes[host].send_signal(number)

    async def leader(self):
        """Return the host that the ledger records as its owner, or None if that process is gone."""
        owners = [row["pid"] for row in await fetch(LEDGER, "SELECT pid FROM owner")]
        return next((host for host, process in self._processes.items() if process.pid in owners), None)

    async def until(self, what, check):
        """Poll `check`, which may be a coroutine function, and return its first true value. Raises `Violation`."""
        with suppress(TimeoutError):
            async with asyncio.timeout(TIMEOUT_S):
                while True:
                    for host, process in self._processes.items():
                        if process.poll() is not None:
                            raise Violation(f"the program on {host} exited by itself with {process.returncode}")
                    found = check()
                    if found := (await found if inspect.isawaitable(found) else found):
                        return found
                    await asyncio.sleep(0.1)
        raise Violation(f"waited {TIMEOUT_S} s for {what}")

    async def _database_answers(self):
        with suppress(OSError, asyncpg.CannotConnectNowError):
            return await fetch(LEDGER, "SELECT 1")

    async def _complete(self):
        status = await cluster_status(_ETCD)
        # A killed scheduler stays listed until its lease ends.
        pids = {str(self._processes[host].pid) for host in SCHEDULERS}
        live = [each for each in status.members if each.id.split("-")[-2] in pids and each.health == "healthy"]
        roles = sorted(each.role for each in live)
        return roles == ["leader", "standby"] and not any(each.problem for each in status.etcd)

    def _start(self, hosts):
        for host in hosts:
            if host in self._processes:
                continue
            env = {"CHAOS_HOST": host, "WSAIOS_API_KEY": self.key, "WSAIOS_WORKER_SECRET": self._secret}
            # etcd 3.4 refuses to start on ARM unless it is told the architecture.
            env["ETCD_UNSUPPORTED_ARCH"] = "arm64"
            with (self.folder / f"{host}.log").open("ab") as log:
                command = self.network.on(host, *self._command(host))
                self._processes[host] = subprocess.Popen(
                    command, cwd=self.folder, env=os.environ | env, stdin=subprocess.DEVNULL, stdout=log, stderr=log
                )

    def _command(self, host):
        wsaios, own = (sys.executable, "-m", "wsaios"), address(host)
        if host in WORKERS:
            return [*wsaios, "worker", "start", "--slots", _SLOTS, "--label", f"host={host}"]
        if host in SCHEDULERS:
            return [*wsaios, "serve", "--ledger", LEDGER, "--host", own]
        if host in ETCD:
            peers = ",".join(f"{each}=http://{address(each)}:2380" for each in ETCD)
            urls = {
                "listen-client": 2379,
                "advertise-client": 2379,
                "listen-peer": 2380,
                "initial-advertise-peer": 2380,
            }
            options = [f"--{name}-urls=http://{own}:{port}" for name, port in urls.items()]
            return ["etcd", f"--name={host}", f"--data-dir=data/{host}", f"--initial-cluster={peers}", *options]
        if host == "redis":
            return ["redis-server", "--bind", own, "--protected-mode", "no", "--save", ""]
        return self._postgres(own)

    def _postgres(self, own):
        home = self.folder / "data" / "postgres"
        home.mkdir(parents=True)
        home.parent.chmod(0o711)
        postgres.PostgresServer(home, durable=False).make()
        (home / "data" / "pg_hba.conf").write_text("host all all samenet trust\n")
        owner = home.stat()
        # A change of user clears the signal that ends a process with its parent, so it is set again.
        user = [f"--reuid={owner.st_uid}", f"--regid={owner.st_gid}", "--clear-groups", "--pdeathsig=QUIT"]
        server = [postgres.programs() / "postgres", "-D", home / "data", "-h", own, "-p", 5432, "-k", "", "-F"]
        return [shutil.which("setpriv"), *user, *server]
