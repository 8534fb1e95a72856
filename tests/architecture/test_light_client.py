"""A client loads the scheduler only if none is running, and survives a fork during that import."""

import asyncio
import configparser
import subprocess
import sys

import pytest

import wsaios
from tests.architecture.modules import ROOT

WITH_A_SCHEDULER = """
import sys, wsaios
with wsaios.Client(sys.argv[1]) as client:
    assert client.submit("double", {"x": 2}).result() == 4
print(*sys.modules)
"""
FORK_DURING_THE_IMPORT = """
import os, signal, sys, threading, wsaios

client = wsaios.Client("parent.db")
importing = threading.Event()
forking = threading.Event()


def pause_the_import(event, arguments):
    if event == "import" and arguments[0] == sys.argv[1]:
        importing.set()
        forking.wait()


sys.addaudithook(pause_the_import)
os.register_at_fork(before=forking.set)
submitter = threading.Thread(target=client.submit, args=("job", {}))
submitter.start()
assert importing.wait(60)
if os.fork() == 0:
    signal.alarm(60)
    wsaios.Client("child.db").submit("job", {})
    os._exit(0)
submitter.join()
sys.exit(os.waitstatus_to_exitcode(os.wait()[1]))
"""


def run(folder, code, *arguments):
    command = [sys.executable, "-c", code, *arguments]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False, timeout=100)
    assert done.returncode == 0, done.stderr
    assert "Traceback" not in done.stderr
    return done.stdout


async def double(x: int) -> int:
    return 2 * x


async def test_a_client_of_a_running_scheduler_loads_nothing_that_its_contract_forbids(tmp_path):
    contracts = configparser.ConfigParser()
    contracts.read(ROOT / ".importlinter", encoding="utf-8")
    forbidden = set(contracts["importlinter:contract:light-client"]["forbidden_modules"].split())
    ledger = str(tmp_path / "work.db")
    scheduler = wsaios.Scheduler(ledger)
    scheduler.add_handler("double", double)
    async with scheduler:
        loaded = set((await asyncio.to_thread(run, tmp_path, WITH_A_SCHEDULER, ledger)).split())
    assert "wsaios.sdk.client.client" in loaded
    assert loaded & forbidden == set()


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="Windows does not fork")
@pytest.mark.parametrize(
    "module", ["wsaios.bootstrap.wiring", "importlib.resources._adapters", "importlib.resources.readers"]
)
def test_a_child_that_is_forked_while_the_scheduler_is_imported_can_submit(tmp_path, module):
    run(tmp_path, FORK_DURING_THE_IMPORT, module)
