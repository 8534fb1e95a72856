"""Remote lanes in tasks, batches, workflows, models and the server."""

import asyncio
import json
import threading

import pytest

import wsaios
from tests.doubles import nvml
from tests.integration.engines.cluster.helpers import joined, wsaios_command
from tests.polling import eventually
from tests.servers.wsaios_serve import Served
from wsaios.kernel.errors import InvalidInput, TaskFailed

pytestmark = pytest.mark.slow
MODEL = 'handlers = ["model/echo"]\n[models.echo]\nbackend = "jobs:Echo"\n'


async def test_handlers_that_only_a_worker_has_behave_as_local_ones(cluster):
    scheduler = cluster.scheduler()

    @scheduler.handler()
    async def add_one(number):
        return number + 1

    async with scheduler:
        early = await scheduler.submit("double", {"number": 4}, lane=cluster.lane)
        assert "no worker has this handler" in (await scheduler.why(early)).detail
        cluster.worker("--slots", 4)
        assert await early.result() == 8
        with pytest.raises(InvalidInput, match="number"):
            await scheduler.submit("double", {})

        steps = [
            {"id": "there", "handler": "double", "args": {"number": 5}},
            {"id": "here", "handler": "add_one", "depends_on": ["there"], "args": {"number": "${steps.there.result}"}},
        ]
        run = await scheduler.run_workflow({"name": "both", "steps": steps, "output": "${steps.here.result}"})
        assert await run.result() == 11

        batch = await scheduler.submit_many("sizes", [{}] * 16)
        assert [await task.result() async for task in scheduler.as_completed(batch)] == [8] * 16

        held = await scheduler.submit("hold", {"name": "go"})

        async def halfway():
            return (await held.status()).progress == 0.5

        await eventually(halfway)
        cluster.release("go")
        await held.result()
        assert (await held.status()).usage.tokens == 5

        printed = await scheduler.submit("in_process")
        assert await printed.result() == []
        assert "printed by the handler" in (await scheduler.history(printed))[-1].reason
        with pytest.raises(TaskFailed, match="a lone surrogate"):
            await (await scheduler.submit("unprintable")).result()
        with pytest.raises(TaskFailed, match="Time"):
            await (await scheduler.submit("hold", {"name": "never"}, timeout_s=0.05, max_attempts=1)).result()

        cancelled = await scheduler.submit("hold", {"name": "never-2"})
        await eventually(lambda: "never-2" in cluster.calls())
        await scheduler.cancel(cancelled)

        async def idle():
            return (await scheduler.workers()).items[0].running == 0

        await eventually(idle)


async def test_a_worker_offers_and_reports_the_gpus_that_it_sees(cluster, tmp_path):
    cluster.worker(env=nvml.environment(tmp_path, 3, "2,0"))
    async with cluster.scheduler() as scheduler:
        await joined(scheduler, 1)
        assert await (await scheduler.submit("in_process", resources={"gpu": 2})).result() == [0, 1]
        (worker,) = (await scheduler.workers()).items
    assert (worker.resources, worker.gpu) == ({"gpu": 2}, pytest.approx(0.2))
    assert [gpu.uuid for gpu in worker.gpus] == ["GPU-a222", "GPU-a000"]


async def test_tasks_go_to_workers_with_their_labels_and_gpus(cluster):
    plain = cluster.worker("--slots", 4, "--label", "zone=eu")
    large = cluster.worker("--slots", 4, "--resource", "gpu=2")
    async with cluster.scheduler() as scheduler:
        await joined(scheduler, 2)
        nowhere = await scheduler.submit("double", {"number": 1}, resources={"zone=us": 1})
        labelled = [await scheduler.submit("hold", {"name": f"go-{n}"}, resources={"zone=eu": 1}) for n in range(2)]
        on_gpus = [await scheduler.submit("hold", {"name": f"go-g{n}"}, resources={"gpu": 1}) for n in range(3)]
        await eventually(lambda: len(cluster.calls()) == 4)
        assert (await scheduler.why(on_gpus[2])).waits_for == "limit"
        cluster.release("go")
        assert {(await task.result())["pid"] for task in labelled} == {plain.process.pid}
        results = [await task.result() for task in on_gpus]
        assert {each["pid"] for each in results} == {large.process.pid}
        assert sorted(each["gpus"] for each in results[:2]) == [[0], [1]]
        assert await (await scheduler.submit("in_process", resources={"gpu": 2})).result() == [0, 1]
        reasons = [each.reason or "" for each in await scheduler.history(nowhere)]
        assert any("could not be placed: no worker" in each and "zone=us" in each for each in reasons)
        assert (await nowhere.status()).state not in {"failed", "succeeded"}


@pytest.mark.regression
def test_the_server_loads_the_handlers_of_a_local_lane_as_workers_would(tmp_path):
    (tmp_path / "own.py").write_text("def size(text):\n    return len(text)\n")
    (tmp_path / "wsaios.toml").write_text(
        '[lanes.here]\nslots = 1\nkind = "thread"\nhandlers = ["own:size", "later"]\n'
    )
    with Served(tmp_path) as served:
        posted = served.http.post("/tasks", json={"handler": "own:size", "arguments": {"text": "abc"}})
        task = served.http.get(f"/tasks/{posted.raise_for_status().json()['id']}?wait=50").json()
        assert (task["result"], task["lane"]) == (3, "here")


@pytest.mark.regression
async def test_the_log_says_that_tasks_wait_for_a_worker(cluster):
    cluster.configure('handlers = ["jobs:shout"]\n')
    with Served(cluster.folder, "--ledger", cluster.ledger) as served:
        served.http.post("/tasks", json={"handler": "jobs:shout", "arguments": {"text": "a"}}).raise_for_status()
        await eventually(lambda: "no worker has this handler" in served.output)
        assert "tasks wait for a worker" in served.output


def test_batch_run_uses_a_handler_or_a_model_that_only_workers_have(cluster):
    cluster.configure(MODEL)
    cluster.worker("--handler", "jobs:shout", "--handler", "model/echo")
    (cluster.folder / "rows.csv").write_text("text\n" + "".join(f"row {n}\n" for n in range(50)))

    def results(out, *options):
        done = wsaios_command(cluster, "batch", "run", "rows.csv", "--out", out, *options)
        assert done.returncode == 0, done.stderr
        return [json.loads(line)["result"] for line in (cluster.folder / out).read_text().splitlines()]

    shouted = results("a.jsonl", "--handler", "jobs:shout", "--lane", cluster.lane)
    assert shouted == [{"text": f"ROW {n}", "folder": "worker"} for n in range(50)]
    # A second ledger's task ids are the same as the first one's.
    answers = results("b.jsonl", "--model", "echo", "--prompt", "{text}", "--ledger", "other.db")
    assert answers == [f"worker: row {n}" for n in range(50)]
    (cluster.folder / "rows.csv").write_text("text\n" + "".join(f"row {n}\n" for n in range(51)))
    options = ("--model", "echo", "--prompt", "{text}", "--ledger", "other.db", "--json")
    summary = json.loads(wsaios_command(cluster, "batch", "run", "rows.csv", "--out", "b.jsonl", *options).stdout)
    assert (summary["succeeded"], summary["reused"]) == (51, 50)


async def test_the_server_offers_workers_handlers_and_lists_and_drains_workers(cluster):
    cluster.configure(MODEL)
    worker = cluster.worker("--handler", "jobs:shout", "--handler", "model/echo", "--slots", 3, "--weight", 2)
    with Served(cluster.folder, "--ledger", cluster.ledger) as served:
        http = served.http
        (listed,) = await eventually(lambda: http.get("/workers").json()["items"])
        assert (listed["id"], listed["slots"], listed["weight"]) == (worker.id, 3, 2)
        assert 0 < listed["memory"] <= 1
        assert http.post("/tasks", json={"handler": "jobs:shout", "arguments": {"text": 1}}).status_code == 422
        async with wsaios.AsyncClient(cluster.ledger) as client:
            assert await (await client.submit("model/echo", {"prompt": "hi"})).result() == "worker: hi"
        chat = {"model": "echo", "messages": [{"role": "user", "content": "hi"}], "stream": True}
        events = http.post(f"{served.url}/v1/chat/completions", json=chat).text.split("\n\n")
        chunks = [json.loads(each.removeprefix("data: ")) for each in events if each.startswith("data: {")]
        assert "".join(each["choices"][0]["delta"].get("content") or "" for each in chunks) == "worker: hi"
        await eventually(lambda: http.get("/workers").json()["items"][0]["loaded"] == ["model/echo"])
        assert served.client(served.new_key("acme", "admin")).get("/workers").status_code == 403
        assert http.post("/workers/nobody/drain").status_code == 404
        assert worker.id in wsaios_command(cluster, "worker", "list", "--ledger", cluster.ledger).stdout
        assert wsaios_command(cluster, "worker", "drain", worker.id, "--ledger", cluster.ledger).returncode == 0
        assert await asyncio.to_thread(worker.process.wait, 60) == 0, worker.output
        await eventually(lambda: not http.get("/workers").json()["items"])


@pytest.mark.parametrize("in_file", [True, False])
async def test_a_local_lane_that_replaces_a_remote_one_runs_both_kinds_of_function(tmp_path, in_file):
    async def coroutine():
        return threading.get_ident()

    config = tmp_path / "wsaios.toml"
    config.write_text("[lanes.remote]\nslots = 2\n" if in_file else "")
    scheduler = wsaios.Scheduler(str(tmp_path / "work.db"), config=config, lanes=None if in_file else {"remote": 2})
    scheduler.add_handler("coroutine", coroutine, lane="remote")
    scheduler.add_handler("plain", lambda: threading.get_ident(), lane="remote")  # noqa: PLW0108
    scheduler.add_handler("moved", lambda: "moved")
    async with scheduler:
        assert await (await scheduler.submit("coroutine")).result() == threading.get_ident()
        assert await (await scheduler.submit("plain")).result() != threading.get_ident()
        assert await (await scheduler.submit("moved", lane="remote")).result() == "moved"


async def test_a_worker_names_the_handlers_and_triggers_that_it_waits_for_in_vain(cluster, capsys):
    with (cluster.away / "jobs.py").open("a") as source:
        source.write("\napp.cron('@daily', 'double', name='nightly')\napp.cron('@daily', 'double', name='known')\n")
    worker = cluster.worker()
    scheduler = cluster.scheduler()
    scheduler.add_handler("double", lambda number=0: number)
    scheduler.cron("@daily", "double", name="known")
    async with scheduler:
        await eventually(lambda: "triggers='nightly'" in worker.output)
    assert "this worker gets no tasks for some handlers handlers='double'" in worker.output
    assert "wsaios work --app jobs:app" in worker.output
    # It does get the tasks of its other handlers.
    assert "a worker gets no tasks" not in capsys.readouterr().err
