"""The tutorial's web application, run with its own commands: a web server and two workers."""

import json
import shlex
import socket
import subprocess
import sys
import threading
from contextlib import ExitStack

import httpx
import pytest

from tests.acceptance.docs.documents import DOCS, blocks
from tests.acceptance.docs.environments import environment
from tests.acceptance.docs.following import commands
from tests.acceptance.model_service import USAGE, model_service
from tests.polling import until
from wsaios import Client
from wsaios.bootstrap.ledgers import live_leader

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

LIMIT_S = 120
BLOCKS = blocks(DOCS / "tutorials" / "web-application.md")
COMMANDS = [command for block in BLOCKS if block.language == "console" for command in commands(block.text)]


def shown(prefix):
    """Return the words and the output of each of the tutorial's commands that begins with this."""
    return [(shlex.split(command), output) for command, output in COMMANDS if command.startswith(prefix)]


def test_a_job_waits_for_the_workers_shows_its_progress_and_the_second_worker_takes_over(tmp_path):
    for block in BLOCKS:
        if block.file:
            (tmp_path / block.file).write_text(block.text)
    (submit, _), (_, waiting), (_, succeeded) = shown("curl")
    progress_seen = threading.Event()

    def hold_the_second_review(request):
        if "awful" in request.body["messages"][-1]["content"]:
            progress_seen.wait(LIMIT_S)

    with ExitStack() as stack:
        service = stack.enter_context(model_service())
        service.script = hold_the_second_review
        where = {"cwd": tmp_path, "env": environment() | service.environment}

        def start(words, **options):
            process = stack.enter_context(subprocess.Popen([sys.executable, "-m", *words], **where, **options))
            stack.callback(process.terminate)
            return process

        def run(prefix):
            ((words, _),) = shown(prefix)
            return subprocess.run([sys.executable, "-m", *words], **where, capture_output=True, check=True).stdout

        with socket.create_server(("127.0.0.1", 0)) as listening:
            ((serve, _),) = shown("uvicorn")
            start([*serve, "--fd", str(listening.fileno())], pass_fds=[listening.fileno()])
            address = f"http://127.0.0.1:{listening.getsockname()[1]}"
        browser = stack.enter_context(httpx.Client(base_url=address, timeout=LIMIT_S, trust_env=False))
        job = "/jobs/" + browser.post("/jobs", json=json.loads(submit[-1])).json()["id"]
        assert browser.get(job).json() == json.loads(waiting)
        assert browser.get("/jobs/unknown").status_code == 404

        ((work, _),) = shown("wsaios work")
        workers = [start(work), start(work)]
        stack.callback(progress_seen.set)
        until(lambda: browser.get(job).json().get("note") == "1 of 3 reviews")
        progress_seen.set()
        until(lambda: browser.get(job).json() == json.loads(succeeded))
        assert len(service.requests) == 3

        ledger = str(tmp_path / "wsaios.db")
        client = stack.enter_context(Client(ledger, retry_s=LIMIT_S))
        until(lambda: len(client.workers().items) == 2)
        (leader,) = (worker for worker in workers if worker.pid == live_leader(ledger).pid)
        leader.terminate()
        assert leader.wait(LIMIT_S) == 0
        until(lambda: client.overview().owned)
        run("wsaios trigger fire")
        until(lambda: client.tasks(["succeeded"], handler="report_usage"))
        assert json.loads(run("wsaios state get")) == {"tokens": 3 * sum(USAGE.values())}
