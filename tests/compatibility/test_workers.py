"""Workers and schedulers one release apart work together. It needs the history in Git, and runs in `make test-all`."""

import asyncio
import io
import json
import secrets
import subprocess
import sys
import zipfile

import pytest

from tests.acceptance.model_service import model_service
from tests.integration.cluster.helpers import Cluster, joined, until
from tests.servers.redis import served_redis
from tests.servers.wsaios_serve import ROOT, Served
from wsaios import Client
from wsaios.cli.config.workers import worker_lines

pytestmark = [pytest.mark.slow, pytest.mark.exhaustive]
PREVIOUS = "5a31720f"
HANDLERS = ("--handler", "model/chat", "--handler", "typed:twice")


@pytest.fixture(scope="module")
def previous(tmp_path_factory):
    """The variables with which a process runs the previous release."""
    folder = tmp_path_factory.mktemp("previous")
    command = ["git", "archive", "--format=zip", PREVIOUS, "src"]
    archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"this checkout lacks the commit {PREVIOUS}")
    with zipfile.ZipFile(io.BytesIO(archive.stdout)) as files:
        files.extractall(folder)
    return {"PYTHONPATH": str(folder / "src")}


@pytest.fixture
def service():
    with model_service() as running:
        yield running


@pytest.fixture
def cluster(tmp_path, service):
    with served_redis(tmp_path) as redis, Cluster(tmp_path, redis.url, f"lane{secrets.token_hex(3)}") as made:
        model = f'[models.chat]\nbase_url = "{service.url}"\nprice = {{input = 1000, output = 4000}}\n'
        made.configure(f'handlers = ["model/chat", "typed:twice"]\n{model}')
        (made.away / "typed.py").write_text("def twice(count: int, loud: bool):\n    return [2 * count, loud]\n")
        yield made


async def test_the_previous_scheduler_gets_results_and_costs_from_a_new_worker(cluster, service, previous):
    cluster.worker(*HANDLERS, env=service.environment)
    with Served(cluster.folder, env=previous) as served:

        def run(handler, **arguments):
            task = served.http.post("/tasks", json={"handler": handler, "arguments": arguments}).json()["id"]
            return served.http.get(f"/tasks/{task}", params={"wait": 50}).json()

        assert run("typed:twice", count=2, loud=True)["result"] == [4, True]
        task = run("model/chat", prompt="tea")
        assert (task["result"], task["usage"]["cost"]) == ("TEA", 0.015)
    assert "dropped" not in served.output


async def test_a_previous_worker_is_served_and_gets_nothing_that_it_cannot_do(cluster, service, previous):
    cluster.worker(*HANDLERS, env=service.environment | previous)
    (cluster.folder / "in.csv").write_text("count,loud\n21,false\n")
    options = ["--handler", "typed:twice", "--lane", cluster.lane, "--ledger", cluster.ledger, "--out", "out.jsonl"]
    command = [sys.executable, "-m", "wsaios", "batch", "run", "in.csv", *options]
    await asyncio.to_thread(subprocess.run, command, cwd=cluster.folder, check=True)
    assert json.loads((cluster.folder / "out.jsonl").read_text())["result"] == [42, False]
    async with cluster.scheduler() as scheduler:
        (worker,) = await joined(scheduler)
        task = await scheduler.submit("model/chat", {"prompt": "tea"})
        assert (await task.result(), (await task.status()).usage.cost, worker.release) == ("TEA", 0.015, "")
        waiting = await scheduler.submit("model/chat", {"url": "/v1/responses", "body": {"input": "tea"}})

        async def is_explained():
            return "has the Responses API; upgrade the workers" in (await scheduler.why(waiting)).detail

        await until(is_explained)
        with Client(cluster.ledger) as client:
            assert "has release 0.2.0" in (await asyncio.to_thread(worker_lines, client, 1))[-1]
        cluster.worker(*HANDLERS, env=service.environment)
        await until(lambda: len(service.requests) > 1)
