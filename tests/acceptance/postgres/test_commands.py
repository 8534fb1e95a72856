"""Commands that run work for long sit out a restart of the server, and begin no call again."""

import os
import pty
import subprocess
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from threading import Thread

import pytest

from tests.acceptance.batch.folder import TIMEOUT_S, Folder, batch_arguments
from tests.polling import until
from tests.servers.postgres import PostgresServer

pytestmark = pytest.mark.slow

HELD = """
import os, time

def held(text):
    with open("begun", "a") as begun:
        begun.write(text + "\\n")
    while not os.path.exists("release"):
        time.sleep(0.02)
    return text
"""
FLOW = '{"name": "held", "steps": [{"id": "only", "handler": "held:held", "args": {"text": "text 1"}}]}'


@pytest.mark.parametrize("command", [batch_arguments("in.csv", "held:held"), ["workflow", "run", "flow.json"]])
def test_losing_the_progress_terminal_does_not_stop_the_work(
    durable_postgres: PostgresServer, tmp_path: Path, command: list[str]
) -> None:
    def read() -> None:
        # Reading a terminal fails once no process holds it open.
        with os.fdopen(leader, "rb", buffering=0) as terminal, suppress(OSError):
            while piece := terminal.read(65_536):
                shown.extend(piece)

    def wait_for(holds: Callable[[], bool]) -> None:
        until(lambda: shown, lambda _: holds() or process.poll() is not None, timeout_s=TIMEOUT_S)
        assert holds(), shown.decode()

    folder, shown = Folder(tmp_path), bytearray()
    folder.texts("in.csv", 1)
    folder.write("held.py", HELD)
    folder.write("flow.json", FLOW)
    leader, follower = pty.openpty()
    line = folder.command(*command, "--ledger", durable_postgres.fresh())
    environment = folder.environment({"TERM": "xterm-256color", "COLUMNS": "300"})
    process = subprocess.Popen(line, cwd=tmp_path, env=environment, stdout=follower, stderr=follower)
    os.close(follower)
    reading = Thread(target=read)
    reading.start()
    try:
        wait_for((tmp_path / "begun").exists)
        durable_postgres.stop()
        try:
            wait_for(lambda: b"waiting for the ledger" in shown)
        finally:
            durable_postgres.start()
        folder.write("release", "")
        assert process.wait(TIMEOUT_S) == 0
    finally:
        process.kill()
        process.wait()
        reading.join()
    assert folder.read("begun") == b"text 1\n"
