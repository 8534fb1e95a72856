"""Run `wsaios worker start` as a real process."""

import os
import re
import sys
import time
from pathlib import Path

from tests.forking import forked
from tests.servers.postgres import tied

ROOT = Path(__file__).parents[2]
_START_S = 90


class WorkerProcess:
    """A worker in `folder`, which starts at once and is killed at the end of a ``with`` block."""

    def __init__(self, folder, *arguments, env=None):
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("WSAIOS_")}
        command = [*tied("KILL"), sys.executable, "-m", "wsaios", "worker", "start", *map(str, arguments)]
        self._log = Path(folder, f"worker-{time.monotonic_ns()}.log")
        with self._log.open("wb") as log:
            environment = inherited | {"PYTHONPATH": str(ROOT)} | (env or {})
            self.process = forked.Popen(command, cwd=folder, env=environment, stdout=log, stderr=log)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    @property
    def output(self):
        return self._log.read_text()

    @property
    def id(self):
        """The worker's id, once it has started."""
        until_s = time.monotonic() + _START_S
        while not (found := re.search(r"worker (\S+) serves", self.output)):
            assert self.process.poll() is None, self.output
            assert time.monotonic() < until_s, self.output
            time.sleep(0.02)
        return found[1]

    def kill(self):
        self.process.kill()
        self.process.wait()
