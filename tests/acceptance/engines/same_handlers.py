"""Run by `test_same_handlers.py`, inside a network namespace."""

import json
import os
import shutil
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import psutil
import pytest

import wsaios
from tests.polling import eventually
from tests.servers.ray import check_isolated
from tests.servers.redis import served_redis
from tests.servers.wsaios_serve import Served
from tests.servers.wsaios_worker import WorkerProcess

MODEL = '[models.echo]\nbackend = "jobs:Echo"\n'
LOCAL = 'slots = 4\nkind = "thread"\nhandlers = ["jobs:shout"]\n'
REMOTE = 'handlers = ["jobs:shout", "jobs:count", "model/echo"]\nheartbeat_s = 0.2\nmissed_heartbeats = 1000\n'
WORKFLOW = {
    "name": "both",
    "steps": [
        {"id": "loud", "handler": "jobs:shout", "args": {"text": "hi"}},
        {
            "id": "reply",
            "handler": "model/echo",
            "depends_on": ["loud"],
            "args": {"prompt": "${steps.loud.result.text}"},
        },
    ],
    "output": "${steps.reply.result}",
}


@pytest.fixture(params=["local", "celery", "ray"])
def engine(request, tmp_path):
    check_isolated()
    shutil.copy(Path(__file__).with_name("jobs.py"), tmp_path)
    with ExitStack() as stack:
        keys = {"local": LOCAL, "ray": f"slots = 4\n{REMOTE}"}.get(request.param)
        keys = keys or f'broker = "{stack.enter_context(served_redis(tmp_path)).url}"\n{REMOTE}'
        (tmp_path / "wsaios.toml").write_text(f'[lanes.work]\nengine = "{request.param}"\n{keys}{MODEL}')
        if request.param == "celery":
            stack.enter_context(WorkerProcess(tmp_path))
        yield request.param


def other_processes():
    return [each for each in psutil.process_iter() if each.pid not in {1, os.getpid()}]


async def test_tasks_a_batch_a_workflow_and_a_model_need_only_another_configuration(engine, tmp_path):
    (tmp_path / "rows.csv").write_text("text\n" + "".join(f"row {n}\n" for n in range(50)))
    arguments = ["batch", "run", "rows.csv", "--out", "out.jsonl", "--handler", "jobs:shout", "--lane", "work"]
    with subprocess.Popen([sys.executable, "-m", "wsaios", *arguments], cwd=tmp_path) as command:
        assert command.wait(300) == 0
    results = [json.loads(line)["result"] for line in (tmp_path / "out.jsonl").read_text().splitlines()]
    assert [each["text"] for each in results] == [f"ROW {n}" for n in range(50)]
    assert (results[0]["pid"] == command.pid) == (engine == "local")

    ledger = str(tmp_path / "wsaios.db")
    with Served(tmp_path, "--ledger", ledger, "--handler", "jobs:shout", "--handler", "jobs:count") as served:
        async with wsaios.AsyncClient(ledger) as client:
            shouted = await (await client.submit("jobs:shout", {"text": "a"})).result()
            assert (shouted["text"], shouted["pid"] == served.process.pid) == ("A", engine == "local")
            counted = await client.submit("jobs:count", {"text": "four"})
            assert await counted.result() == 4
            assert (await counted.status()).lane == ("default" if engine == "local" else "work")
            assert await (await client.submit("model/echo", {"prompt": "x"})).result() == "echo: x"
            assert await (await client.run_workflow(WORKFLOW)).result() == "echo: HI"
        chat = {"model": "echo", "messages": [{"role": "user", "content": "y"}]}
        answer = served.http.post(f"{served.url}/v1/chat/completions", json=chat).json()
        assert answer["choices"][0]["message"]["content"] == "echo: y"
        served.process.kill()
    if engine == "ray":
        # A local instance ends even with a scheduler that is killed.
        await eventually(lambda: not other_processes())
