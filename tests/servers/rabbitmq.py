"""A private RabbitMQ server from the system's packages, with its own epmd, on free ports of 127.0.0.1."""

import os
import secrets
import shutil
import socket
import subprocess
import time
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.servers.certificates import server_context
from tests.servers.postgres import free_port, lacking, tied

MISSING = "no RabbitMQ on this machine; on Debian or Ubuntu run: sudo apt-get install rabbitmq-server"
# The script of that name on the PATH would switch to the system's user and folders.
PROGRAM = Path("/usr/lib/rabbitmq/bin/rabbitmq-server")
MAX_MESSAGE_BYTES = 5 * 2**20
_START_S = 100
_TRIES = 3


class RabbitServer:
    """Serves `url`, and `tls_url` with the self-signed `certificate`. Its one user has the password `password`."""

    def __init__(self, folder):
        ports = set()
        while len(ports) < 4:
            ports.add(free_port())
        self.port, self._tls_port, self._node_port, self._epmd_port = ports
        self.password = f"p{secrets.token_hex(8)}"
        self.url = f"amqp://team:{self.password}@127.0.0.1:{self.port}/work"
        self.tls_url = f"amqps://team:{self.password}@127.0.0.1:{self._tls_port}/work"
        self.certificate = folder / "cert.pem"
        self._folder = folder
        self._processes = []
        server_context(folder)

    def start(self):
        """Start it without any data, and return whether it answers."""
        shutil.rmtree(self._folder / "data", ignore_errors=True)
        env = self._configured()
        self._spawn(["epmd", "-address", "127.0.0.1", "-port", str(self._epmd_port)], env)
        if not self._listens(self._epmd_port):
            return False
        self._spawn([PROGRAM], env)
        return self._listens(self.port) and self._listens(self._tls_port)

    def kill(self):
        """End the server and its epmd as a crash would; safe to call twice."""
        while self._processes:
            process = self._processes.pop()
            process.kill()
            process.wait()

    def log(self):
        return (self._folder / "log").read_text()

    def _configured(self):
        settings = {
            "listeners.tcp.1": f"127.0.0.1:{self.port}",
            "listeners.ssl.1": f"127.0.0.1:{self._tls_port}",
            "ssl_options.cacertfile": self.certificate,
            "ssl_options.certfile": self.certificate,
            "ssl_options.keyfile": self._folder / "key.pem",
            "ssl_options.verify": "verify_none",
            "default_user": "team",
            "default_pass": self.password,
            "default_vhost": "work",
            "max_message_size": MAX_MESSAGE_BYTES,
        }
        (self._folder / "rabbitmq.conf").write_text("".join(f"{name} = {value}\n" for name, value in settings.items()))
        (self._folder / "plugins").write_text("[].")
        return {
            "PATH": os.environ["PATH"],
            "HOME": str(self._folder),
            "LANG": "C.UTF-8",
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": str(self._epmd_port),
            # This reaches the helper nodes too. Idle schedulers of Erlang would otherwise spin.
            "ERL_FLAGS": "+S 1 +sbwt none +sbwtdcpu none +sbwtdio none -start_epmd false "
            "-kernel inet_dist_use_interface {127,0,0,1}",
            "RABBITMQ_NODENAME": "rabbit@localhost",
            "RABBITMQ_DIST_PORT": str(self._node_port),
            "RABBITMQ_CONF_ENV_FILE": str(self._folder / "none"),
            "RABBITMQ_CONFIG_FILE": str(self._folder / "rabbitmq.conf"),
            "RABBITMQ_ADVANCED_CONFIG_FILE": str(self._folder / "none.config"),
            "RABBITMQ_ENABLED_PLUGINS_FILE": str(self._folder / "plugins"),
            "RABBITMQ_MNESIA_BASE": str(self._folder / "data"),
            "RABBITMQ_LOG_BASE": str(self._folder),
            "RABBITMQ_LOGS": "-",
            # With this, the script replaces itself with the server, so that its process id is the server's.
            "RUNNING_UNDER_SYSTEMD": "true",
        }

    def _spawn(self, command, env):
        with (self._folder / "log").open("ab") as log:
            options = {"env": env, "cwd": self._folder, "stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            self._processes.append(subprocess.Popen([*tied("KILL"), *command], **options))

    def _listens(self, port):
        until_s = time.monotonic() + _START_S
        while time.monotonic() < until_s and all(each.poll() is None for each in self._processes):
            with suppress(OSError), socket.create_connection(("127.0.0.1", port), timeout=1):
                return True
            time.sleep(0.05)
        return False


@contextmanager
def served_rabbitmq(folder):
    """Run a server during the block. Without the program, skip the test, or fail it in CI."""
    if not PROGRAM.exists():
        lacking(MISSING)
    for _ in range(_TRIES):
        server = RabbitServer(folder)
        try:
            if server.start():
                yield server
                return
        finally:
            server.kill()
    raise RuntimeError(f"RabbitMQ does not start:\n{server.log()}")
