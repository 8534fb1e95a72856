"""Run `wsaios serve` as a real process on a free port of 127.0.0.1."""

import os
import re
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path

import httpx

from tests.forking import forked

ADMIN_KEY = "the-admin-key-of-the-tests-0123456789"
ROOT = Path(__file__).parents[2]
ON_SQLITE = ("--ledger", "sqlite:///wsaios.db")
"""The arguments of a server whose test reads the ledger's file."""
_START_S = 90


class Served:
    """A server in `folder`, started by ``with``. `http` is a client for /api/v1 with the admin key.

    pytest's options ``--front-ends`` and ``--serve-on-postgres`` set the two attributes of the class. They apply to
    every server whose test does not choose for itself.
    """

    front_ends = 0
    ledger_of_folder = None

    def __init__(self, folder, *arguments, key=ADMIN_KEY, env=None):
        self.folder = Path(folder)
        if self.front_ends:
            arguments = ("--front-ends", self.front_ends, *arguments)
        self.default_ledger = f"sqlite:///{self.folder}/wsaios.db"
        if Served.ledger_of_folder is not None and ON_SQLITE[1] not in arguments:
            self.default_ledger = Served.ledger_of_folder(self.folder)
            env = {"WSAIOS_LEDGER": self.default_ledger} | (env or {})
        self._command = [sys.executable, "-m", "wsaios", "serve", "--port", "0", *map(str, arguments)]
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("WSAIOS_")}
        self._env = inherited | {"PYTHONPATH": str(ROOT)} | ({"WSAIOS_API_KEY": key} if key else {}) | (env or {})
        self._clients = []

    def __enter__(self):
        self._log = self.folder / f"serve-{time.monotonic_ns()}.log"
        with self._log.open("wb") as log:
            self.process = forked.Popen(self._command, cwd=self.folder, env=self._env, stdout=log, stderr=log)
        try:
            self.url = self._address()
        except BaseException:
            self.kill()
            raise
        self.http = self.client(ADMIN_KEY)
        return self

    def __exit__(self, *_):
        for client in self._clients:
            client.close()
        self.stop()

    @property
    def output(self):
        return self._log.read_text()

    def client(self, key, **options):
        """Return a client for /api/v1 that sends this key, and is closed with the server."""
        headers = {"Authorization": f"Bearer {key}"} if key else {}
        options = {"base_url": f"{self.url}/api/v1", "timeout": 60, "trust_env": False, "verify": False} | options
        self._clients.append(httpx.Client(headers=headers, **options))
        return self._clients[-1]

    def new_key(self, tenant, role):
        return self.http.post("/keys", json={"tenant": tenant, "role": role}).raise_for_status().json()["key"]

    def front_end_processes(self):
        """Return the front ends that are running, as `psutil.Process`."""
        import psutil  # noqa: PLC0415  # `make test` does not install it

        running = []
        for child in psutil.Process(self.process.pid).children():
            with suppress(psutil.NoSuchProcess):
                if "wsaios.server.front_ends" in child.cmdline():
                    running.append(child)
        return running

    def stop(self):
        """Send SIGTERM, and return the exit status."""
        self.process.send_signal(signal.SIGTERM)
        try:
            return self.process.wait(60)
        finally:
            self.kill()

    def kill(self):
        self.process.kill()
        self.process.wait()

    def _address(self):
        until_s = time.monotonic() + _START_S
        while not (found := re.search(r"serving .* on (https?://\S+)", self.output)):
            assert self.process.poll() is None, self.output
            assert time.monotonic() < until_s, self.output
            time.sleep(0.02)
        return found[1]
