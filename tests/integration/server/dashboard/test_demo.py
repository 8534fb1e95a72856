"""What `make demo-serve` offers to look at."""

import os
import re
import subprocess
import sys
from pathlib import Path

import httpx
import pytest

from tests.integration.server.service.helpers import finished, ok
from tests.polling import until
from tests.servers.wsaios_serve import ADMIN_KEY

pytestmark = pytest.mark.slow
SCRIPT = Path(__file__).resolve().parents[4] / "demo/serve.py"


@pytest.fixture
def demo():
    """Yield a client of the demo's API, and the id of the batch whose address it prints."""
    environment = {**os.environ, "WSAIOS_API_KEY": ADMIN_KEY}
    with subprocess.Popen([sys.executable, SCRIPT, "0"], stdout=subprocess.PIPE, text=True, env=environment) as process:
        try:
            links = (re.search(r"(http://\S+)/ui/#/batches/(\w+)", line) for line in process.stdout)
            address, batch = next(filter(None, links)).groups()
            headers = {"Authorization": f"Bearer {ADMIN_KEY}"}
            with httpx.Client(base_url=f"{address}/api/v1", headers=headers, timeout=60, trust_env=False) as http:
                yield http, batch
        finally:
            process.terminate()


def test_the_demo_has_schedules_a_workflow_an_agent_and_a_graded_batch(demo):
    http, batch = demo
    assert {trigger["state"] for trigger in ok(http.get("/triggers"))["items"]} == {"active", "paused"}
    ok(http.post("/runs", json={"workflow": "publish-article", "input": {"page": 7}}), 201)
    assert finished(http, f"/batches/{batch}")["ended"] == {"succeeded": 40}
    assert 0.8 < ok(http.get(f"/batches/{batch}/summary"))["accuracy"]["share"] < 1
    (agent,) = ok(http.get("/tasks", params={"handler": "support"}))["items"]
    path = f"/tasks/{agent['id']}"
    entries = until(lambda: ok(http.get(f"{path}/transcript"))["items"], lambda items: items and items[-1]["event"])
    assert [message["role"] for message in entries[0]["input"]] == ["system", "user"]
    ok(http.post(f"{path}/signal", json={"event": entries[-1]["event"], "data": True}))
    assert "Refunded 4200 euros" in finished(http, path)["result"]
