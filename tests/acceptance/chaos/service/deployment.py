"""Two schedulers and two Celery workers on 127.0.0.1, which a rollout replaces as Kubernetes would."""

import os
import time

from tests.polling import until
from tests.servers.wsaios_serve import ROOT, Served
from tests.servers.wsaios_worker import WorkerProcess

HANDLER = "tests.acceptance.chaos.service.jobs:ask"
ROWS_AT_ONCE = 4
_PRE_STOP_S = 1.0
_CONFIG = f"""
[lanes.remote]
engine = "celery"
broker = "{{broker}}"
handlers = ["{HANDLER}"]

[models.chat]
base_url = "{{provider}}"
responses_api = false
running = {2 * ROWS_AT_ONCE}
online_reserved = {ROWS_AT_ONCE}
"""


class Deployment:
    """`schedulers` are those that a load balancer would send requests to. `stack` ends all processes."""

    def __init__(self, stack, folder, ledger, broker, provider):
        self._stack = stack
        self._folder = folder
        self._ledger = ledger
        # PYTHONPATH may name the source of another release, for a comparison.
        path = os.pathsep.join(filter(None, [os.environ.get("PYTHONPATH"), str(ROOT)]))
        self._env = {"OPENAI_API_KEY": "sk-any", "NO_PROXY": "127.0.0.1", "no_proxy": "127.0.0.1", "PYTHONPATH": path}
        (folder / "wsaios.toml").write_text(_CONFIG.format(broker=broker, provider=provider))
        self.workers = [self._start_worker() for _ in range(2)]
        self.schedulers = [self._start_scheduler() for _ in range(2)]

    @property
    def http(self):
        return self.schedulers[0].http

    def wait_until_ready(self):
        """Wait for a leader and a standby, and check that no process has exited."""
        until(lambda: {_role_of(server) for server in self.schedulers} == {"owner", "standby"})
        for member in (*self.schedulers, *self.workers):
            assert member.process.poll() is None, member.output

    def roll_out(self, before_leader_stops):
        """Replace the standby, the leader and then the workers."""
        standby, leader = sorted(self.schedulers, key=lambda server: _role_of(server) == "owner")
        for old in (standby, leader):
            self.schedulers[self.schedulers.index(old)] = self._start_scheduler()
            time.sleep(_PRE_STOP_S)
            if old is leader:
                before_leader_stops()
            assert old.stop() == 0, old.output
        self.wait_until_ready()
        for index, old in enumerate(self.workers):
            self.workers[index] = new = self._start_worker()
            until(lambda new=new: new.id in self.http.get("/workers").text)
            old.process.terminate()
            assert old.process.wait(60) == 0, old.output

    def _start_scheduler(self):
        return self._stack.enter_context(Served(self._folder, "--ledger", self._ledger, env=self._env))

    def _start_worker(self):
        return self._stack.enter_context(WorkerProcess(self._folder, "--slots", 2, env=self._env))


def _role_of(server):
    return server.http.get(f"{server.url}/readyz").json().get("role")
