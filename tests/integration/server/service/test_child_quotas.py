"""The children of a tenant's run count against its quotas."""

import pytest

from tests.integration.server.service.helpers import finished, ok
from tests.integration.server.service.single_steps import flow, run
from tests.servers.wsaios_serve import Served

pytestmark = pytest.mark.slow
QUOTAS = "[access.quotas.few]\nwaiting = 5\n[access.quotas.small]\nstored_bytes = 10_000\n"


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    folder = tmp_path_factory.mktemp("quotas")
    (folder / "wsaios.toml").write_text(QUOTAS)
    with Served(folder) as server:
        ok(server.http.post("/workflows", json={"name": "leaf", "steps": [skipped()]}), 201)
        yield server


def skipped():
    return {"id": "a", "wait_for": {"event": "never"}, "when": "false"}


def test_a_workflow_that_starts_itself_stops_at_the_quota_of_waiting_tasks(served):
    http = served.client(served.new_key("few", "operator"))
    # A run's own children are its steps, which may exceed the quota.
    assert run(http, definition=flow(workflow="leaf", foreach=str(list(range(20)))))["state"] == "succeeded"
    ok(http.post("/workflows", json=flow("again", workflow="again", foreach=str(list(range(10))))), 201)
    while (answer := http.post("/runs", json={"workflow": "again"})).status_code == 429:
        pass
    ended = finished(http, f"/runs/{ok(answer, 201)['id']}")
    assert ended["state"] == "failed"
    assert "quota waiting = 5" in ended["failure"]["message"]


def test_no_child_starts_once_a_quota_on_usage_is_used_up(served):
    http = served.client(served.new_key("small", "operator"))
    ok(served.http.post("/workflows", json={"name": "large", "steps": [skipped()], "output": "x" * 20_000}), 201)
    steps = [
        {"id": "fill", "workflow": "large"},
        {"id": "next", "workflow": "leaf", "depends_on": ["fill"], "wait_for": {"event": "go"}},
    ]
    run_id = ok(http.post("/runs", json={"definition": {"name": "w", "steps": steps}}), 201)["id"]
    while http.post("/runs", json={"workflow": "leaf"}).status_code != 429:
        pass
    assert "only one tenant" in http.post(f"/runs/{run_id}/signal", json={"event": "go", "tenant": "other"}).text
    ok(http.post(f"/runs/{run_id}/signal", json={"event": "go"}))
    assert "quota stored_bytes" in finished(http, f"/runs/{run_id}")["failure"]["message"]
