"""The web app how-to, under uvicorn with two workers."""

import os
import signal
import socket
import subprocess
import sys
import time
from contextlib import suppress

import httpx
import pytest

from tests.acceptance.docs.documents import DOCS, blocks
from tests.polling import until
from wsaios.bootstrap.ledgers import live_leader

LIMIT_S = 90
WHO = """
import os

@app.get("/who")
async def who():
    return os.getpid(), scheduler.on_standby
"""


def standby_connection(url):
    """Connect until the standby accepts, and return that client and the standby's pid."""
    until_s = time.monotonic() + LIMIT_S
    while time.monotonic() < until_s:
        client = httpx.Client(
            base_url=url, timeout=LIMIT_S, trust_env=False, limits=httpx.Limits(keepalive_expiry=None)
        )
        pid, on_standby = client.get("/who").json()
        if on_standby:
            return client, pid
        client.close()
    pytest.fail("no worker is on standby")


def words_in(client, text):
    job = client.post("/jobs", params={"text": text}).json()["id"]
    return client.get(f"/jobs/{job}").json()["words"]


def wait_until_released(ledger, pid):
    until(lambda: live_leader(ledger), lambda owner: owner is None or owner.pid != pid, timeout_s=LIMIT_S)


@pytest.mark.slow
@pytest.mark.regression
def test_a_second_worker_serves_through_the_first_and_survives_its_death(tmp_path):
    (program,) = (block.text for block in blocks(DOCS / "how-to" / "run-workers.md") if block.file == "web.py")
    (tmp_path / "web.py").write_text(program + WHO)
    ledger = str(tmp_path / "work.db")
    with socket.create_server(("127.0.0.1", 0)) as listening:
        options = f"--workers 2 --fd {listening.fileno()} --timeout-keep-alive 600 --timeout-worker-healthcheck 600"
        command = [sys.executable, "-m", "uvicorn", "web:app", *options.split()]
        server = subprocess.Popen(command, cwd=tmp_path, pass_fds=[listening.fileno()], process_group=0)
        url = f"http://127.0.0.1:{listening.getsockname()[1]}"
    try:
        client, standby = standby_connection(url)
        try:
            assert words_in(client, "one two") == 2
            owner = live_leader(ledger).pid
            assert owner != standby
            os.kill(owner, signal.SIGKILL)
            assert words_in(client, "one two three") == 3
            assert live_leader(ledger).pid != owner
        finally:
            client.close()
        # The worker is stopped directly. If uvicorn's health check of the killed one was under way, uvicorn itself
        # handles no signal until that check has timed out.
        os.kill(standby, signal.SIGTERM)
        wait_until_released(ledger, standby)
    finally:
        with suppress(ProcessLookupError):
            os.killpg(server.pid, signal.SIGKILL)
        server.wait()
