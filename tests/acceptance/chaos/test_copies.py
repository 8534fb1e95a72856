"""Kill, stop, freeze and restart three copies under load, in an order that a seed decides."""

import random
import signal
import time
from collections import Counter
from contextlib import ExitStack

import pytest

import wsaios
from tests.servers.wsaios_copy import TIMEOUT_S, CopyProcess
from wsaios.bootstrap.ledgers import live_owner

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

APP = """
import asyncio, time, wsaios

scheduler = wsaios.Scheduler(settings=wsaios.Settings(lease_s=2))


@scheduler.handler()
def plain(number: int):
    time.sleep(0.3)
    return number


@scheduler.handler()
async def with_subtask(number: int, context: wsaios.Context):
    await asyncio.sleep(0.2)
    return await context.call("subtask", "plain", {"number": number})


@scheduler.cron("* * * * * *", overlap="allow", catch_up="all")
def tick():
    pass
"""
FAULTS = ("kill", "kill the parent", "stop", "freeze")
FREEZE_S = 3.0


class Run(ExitStack):
    def __init__(self, folder, url, seed):
        super().__init__()
        self._folder = folder
        self._url = url
        self.random = random.Random(seed)
        self.tasks = []
        (folder / "app.py").write_text(APP)
        self.copies = [self.start_copy() for _ in range(3)]
        self.client = self.enter_context(wsaios.Client(url, retry_s=TIMEOUT_S))

    def start_copy(self):
        return self.enter_context(CopyProcess(self._folder, self._url, "work", "--app", "app:scheduler"))

    def submit(self, count):
        for number in range(len(self.tasks), len(self.tasks) + count):
            handler = self.random.choice(["plain", "with_subtask"])
            self.tasks.append(self.client.submit(handler, {"number": number}, idempotency_key=str(number)))

    def inject(self, fault, index):
        """Disturb a copy while it has calls, and replace it if it ends."""
        for copy in self.copies:
            copy.wait_for("working on")
        self.submit(30)
        self.tasks[-30].result(timeout_s=TIMEOUT_S)
        self.submit(30)
        copy = self.copies[index]
        if fault == "freeze":
            copy.signal_group(signal.SIGSTOP)
            time.sleep(FREEZE_S)
            copy.signal_group(signal.SIGCONT)
            return
        if fault == "kill":
            copy.kill()
        else:
            copy.process.send_signal(signal.SIGTERM if fault == "stop" else signal.SIGKILL)
        assert copy.exit_status() == (0 if fault == "stop" else -signal.SIGKILL), copy.output
        self.copies[index] = self.start_copy()

    def leader(self):
        while (owner := live_owner(self._url)) is None or owner.pid not in self._pids():
            time.sleep(0.05)
        return self._pids().index(owner.pid)

    def _pids(self):
        return [copy.pid for copy in self.copies]

    def task_ids(self, handler):
        ids = []
        while page := self.client.tasks(handler=handler, after=ids[-1] if ids else None, limit=1000):
            ids += [status.id for status in page]
        return ids


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.exhaustive) for seed in range(2, 6))])
@pytest.mark.parametrize("database", ["sqlite", "postgres"])
def test_no_task_is_lost_or_committed_twice_and_no_firing_is_doubled(database, seed, tmp_path, request):
    url = f"sqlite:///{tmp_path}/work.db" if database == "sqlite" else request.getfixturevalue("postgres").fresh()
    with Run(tmp_path, url, f"{database} {seed}") as run:
        for turn, fault in enumerate(run.random.sample(FAULTS, len(FAULTS))):
            # At least every other fault hits the leader.
            run.inject(fault, run.random.randrange(3) if turn % 2 else run.leader())

        assert [task.result(timeout_s=TIMEOUT_S) for task in run.tasks] == list(range(len(run.tasks)))
        for task in run.tasks:
            assert Counter(change.to_state for change in task.history())["succeeded"] == 1
        # Each task is either a plain one, or has exactly one as its subtask.
        assert len(run.task_ids("plain")) == len(run.tasks)

        trigger = run.client.triggers.pause("tick")
        scheduled = int(trigger.last_for.timestamp()) - int(trigger.declared_at.timestamp())
        assert len(run.task_ids("tick")) == trigger.fired == scheduled
        assert not any("Traceback" in log.read_text() for log in tmp_path.glob("copy-*.log"))
