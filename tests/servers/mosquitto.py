"""A private Mosquitto broker from the system's packages, on a free port of 127.0.0.1."""

import getpass
import shutil
import socket
import subprocess
import time

from tests.servers.postgres import free_port, lacking, tied

_START_S = 20
_TRIES = 5


class Mosquitto:
    """A broker in `folder`, started by ``with``. It keeps its sessions over a restart. `settings` are further lines."""

    def __init__(self, folder, *settings):
        self._program = shutil.which("mosquitto") or shutil.which("mosquitto", path="/usr/sbin")
        if self._program is None:
            lacking("no Mosquitto on this machine; on Debian or Ubuntu run: sudo apt-get install mosquitto")
        self._folder = folder
        self._settings = settings or ("allow_anonymous true",)

    def __enter__(self):
        for _ in range(_TRIES):
            self.port = free_port()
            if self._started():
                return self
        raise RuntimeError(f"Mosquitto does not start:\n{self.output}")

    def __exit__(self, *_):
        self.stop()

    @property
    def output(self):
        return (self._folder / "mosquitto.log").read_text()

    def start(self):
        """Start it again on the same port."""
        assert self._started(), self.output

    def stop(self):
        self._process.terminate()
        self._process.wait()

    def _started(self):
        lines = [
            f"user {getpass.getuser()}",
            "persistence true",
            f"persistence_location {self._folder}/",
            f"listener {self.port} 127.0.0.1",
            *self._settings,
        ]
        config = self._folder / "mosquitto.conf"
        config.write_text("\n".join(lines) + "\n")
        with (self._folder / "mosquitto.log").open("ab") as log:
            command = [*tied("TERM"), self._program, "-c", config]
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        until_s = time.monotonic() + _START_S
        while self._process.poll() is None and time.monotonic() < until_s:
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", self.port)) == 0:
                    return True
            time.sleep(0.02)
        self.stop()
        return False
