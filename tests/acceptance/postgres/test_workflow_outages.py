"""The server stops just before one request of ``workflow run``, after its step has started. No call is repeated."""

import json
import shlex
import subprocess
from pathlib import Path

import pytest

from tests.acceptance.batch.folder import TIMEOUT_S, Done, Folder
from tests.polling import until
from tests.servers.postgres import PostgresServer

pytestmark = pytest.mark.slow

STEPS = '''
import asyncio, os
from wsaios.scheduler.api.dispatcher import Dispatcher

def shout(text):
    with open("calls", "a") as calls:
        calls.write(text + "\\n")
    return text.upper()

async def until_exists(path):
    while not os.path.exists(path):
        await asyncio.sleep(0.02)

async def ask(self, request, answer=Dispatcher.ask):
    """Hold one kind of request until the step has started and the test has stopped the server."""
    if type(request).__name__ == os.environ.get("HELD_REQUEST"):
        await until_exists("calls")
        open("held", "w").close()
        await until_exists("stopped")
    return await answer(self, request)

Dispatcher.ask = ask
'''
FLOW = {"name": "shout", "steps": [{"id": "only", "handler": "steps:shout", "args": {"text": "hello"}}]}


@pytest.fixture
def folder(tmp_path: Path) -> Folder:
    folder = Folder(tmp_path)
    folder.write("steps.py", STEPS)
    folder.write("flow.json", json.dumps(FLOW))
    return folder


def run_with_outage(folder: Folder, server: PostgresServer, held_request: str) -> Done:
    """Run the workflow. The server is down from that request until the command and its scheduler wait, or end."""

    def wait_unless_ended(holds) -> None:
        until(errors.read_text, lambda _: process.poll() is not None or holds(), timeout_s=TIMEOUT_S)

    errors = folder.path / "errors"
    command = folder.command("workflow", "run", "flow.json", "--out", "out.json", "--ledger", server.fresh())
    environment = folder.environment({"HELD_REQUEST": held_request})
    with errors.open("w") as stream:
        process = subprocess.Popen(command, cwd=folder.path, env=environment, stdout=subprocess.DEVNULL, stderr=stream)
    try:
        wait_unless_ended((folder.path / "held").exists)
        assert process.poll() is None, errors.read_text()
        server.stop()
        try:
            folder.write("stopped", "")
            wait_unless_ended(lambda: "waiting for the ledger" in errors.read_text())
            wait_unless_ended(lambda: "cannot reopen the ledger yet" in errors.read_text())
        finally:
            server.start()
        return Done(process.wait(TIMEOUT_S), "", errors.read_text())
    finally:
        process.kill()
        process.wait()


@pytest.mark.parametrize("held_request", ["RunStatus", "RunSteps"], ids=["at the start", "before the report"])
def test_the_command_waits_for_the_server(folder: Folder, durable_postgres: PostgresServer, held_request: str) -> None:
    done = run_with_outage(folder, durable_postgres, held_request)
    assert done.status == 0, done.err
    assert json.loads(folder.read("out.json")) == {"only": "HELLO"}
    assert folder.read("calls") == b"hello\n"


def test_an_outage_before_the_output_is_written_names_the_command_that_writes_it(
    folder: Folder, durable_postgres: PostgresServer
) -> None:
    done = run_with_outage(folder, durable_postgres, "RunDefinition")
    assert done.status == 2
    advice = [line for line in done.err.splitlines() if "continue with: wsaios " in line]
    assert len(advice) == 1, done.err
    again = folder.run(*shlex.split(advice[0].partition("continue with: wsaios ")[2]))
    assert again.status == 0, again.err
    assert json.loads(folder.read("out.json")) == {"only": "HELLO"}
    assert folder.read("calls") == b"hello\n"
