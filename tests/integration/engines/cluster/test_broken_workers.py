"""A lane with one worker that cannot run its calls."""

import asyncio

import pytest

from tests.integration.engines.cluster.helpers import joined, wsaios_command
from tests.polling import eventually
from wsaios.sdk.admin.health import examine

pytestmark = pytest.mark.slow
DEVICE = """
import os

def score(number: int) -> int:
    if os.environ.get("DEVICE_LOST"):
        raise RuntimeError("the device is lost")
    return number
"""
PROVIDER = """
import os, time
import httpx

class Chat:
    def generate(self, inputs):
        if os.environ.get("KEY_REVOKED"):
            httpx.Response(401, request=httpx.Request("POST", "http://127.0.0.1/v1")).raise_for_status()
        time.sleep(0.1)
        return ["yes"] * len(inputs)
"""


@pytest.mark.regression
async def test_rows_avoid_a_broken_worker_and_the_operator_learns_of_it(cluster, capfd, monkeypatch):
    monkeypatch.setattr("wsaios.sdk.admin.health.downloaded", list)
    (cluster.away / "device.py").write_text(DEVICE)
    cluster.worker("--handler", "device:score", "--slots", 1)
    cluster.worker("--handler", "device:score", "--slots", 4, "--label", "is=broken", env={"DEVICE_LOST": "1"})
    async with cluster.scheduler() as scheduler:
        (broken,) = [worker.id for worker in await joined(scheduler, 2) if worker.labels]
        await scheduler.submit("device:score", {"number": 0}, resources={"zone=eu": 1})
        rows = [{"number": number} for number in range(30)]
        batch = await scheduler.submit_many("device:score", rows, backoff_initial_s=0.2)
        assert sorted([await task.result() async for task in scheduler.as_completed(batch)]) == list(range(30))

        pinned = await scheduler.submit("device:score", rows[0], resources={"is=broken": 1}, backoff_initial_s=0.01)
        await asyncio.gather(pinned.result(), return_exceptions=True)
        assert [entry.reason for entry in await pinned.history()].count(f"on worker {broken}") == 3

        health = await asyncio.to_thread(examine, cluster.ledger)
        failing, waiting, failed_task = (hint.what for hint in health.hints)
        assert failed_task.startswith("device:score has 1 task that failed")
        assert f"worker {broken} fails device:score where others succeed" in failing
        assert "zone=eu" in waiting
        assert not any("worker" in problem.what for problem in health.wrong)
        listed = await asyncio.to_thread(wsaios_command, cluster, "worker", "list", "--ledger", cluster.ledger)
        assert listed.stdout.splitlines()[-1].startswith(f"{broken}: ")
    log = capfd.readouterr().err.splitlines()
    assert [broken in line for line in log if "where others succeed" in line] == [True]


async def test_the_refused_key_of_one_worker_does_not_stop_a_batch(cluster):
    (cluster.away / "provider.py").write_text(PROVIDER)
    cluster.configure('handlers = ["model/chat"]\n[models.chat]\nbackend = "provider:Chat"\nbatch_size = 1\n')
    cluster.worker("--handler", "model/chat", "--slots", 1)
    cluster.worker("--handler", "model/chat", "--slots", 4, env={"KEY_REVOKED": "1"})
    async with cluster.scheduler() as scheduler:
        await joined(scheduler, 2)
        rows = [{"prompt": f"row {number}"} for number in range(12)]
        batch = await scheduler.submit_many("model/chat", rows, hold=True)
        view = await eventually(batch.status, lambda view: view.stopped or sum(view.ended.values()) == 12)
        assert (view.stopped, view.ended) == (None, {"succeeded": 12})
        assert sum(worker.recent_failures > 0 for worker in (await scheduler.workers()).items) == 1
