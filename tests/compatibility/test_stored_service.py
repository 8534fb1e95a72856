"""What a released service stored reads back, and its work finishes. service_workload.py shows what it holds."""

import asyncio
import json
from contextlib import asynccontextmanager

import httpx
import pytest

from tests.compatibility.service_workload import until
from tests.compatibility.stored import LEDGERS, SETTINGS, restore
from wsaios import ModelOutput, Scheduler
from wsaios.server.app import Server


@pytest.fixture(params=sorted(LEDGERS.glob("*/service-*.json")), ids=lambda path: f"{path.parent.name}-{path.stem}")
def stored(request):
    return request.param


@pytest.fixture
def ids(stored):
    return json.loads(stored.read_text(encoding="utf-8"))


@pytest.fixture
def scheduler(stored, ids, request, monkeypatch):
    """A scheduler without handlers on a fresh copy of the stored ledger; not started."""
    monkeypatch.setenv("WSAIOS_API_KEY", ids["keys"]["admin"])
    return Scheduler(restore(stored, request), settings=SETTINGS)


@asynccontextmanager
async def serving(scheduler, ids):
    """Run the service. Yield a function that sends a request with a stored key, and checks the status."""
    server = Server(scheduler)

    async def call(method, path, key="acme", status=200, **options):
        headers = {"Authorization": f"Bearer {ids['keys'][key]}"}
        response = await http.request(method, f"http://service{path}", headers=headers, **options)
        assert response.status_code == status, response.text
        return response.content if path.endswith("/content") else response.json()

    async with server.lifespan(), httpx.AsyncClient(transport=httpx.ASGITransport(server.app)) as http:
        yield call


async def answers(call, batch):
    content = await call("GET", f"/v1/files/{batch['output_file_id']}/content")
    lines = [json.loads(line) for line in content.splitlines()]
    return sorted((line["custom_id"], line["response"]["body"]["choices"][0]["message"]["content"]) for line in lines)


async def usage(call):
    (row,) = (await call("GET", "/api/v1/usage"))["items"]
    return row["calls"], row["input_tokens"], row["output_tokens"], round(row["cost"], 6)


async def test_keys_files_batches_usage_goals_and_state_read_back(scheduler, ids):
    async with serving(scheduler, ids) as call:
        keys = (await call("GET", "/api/v1/keys", "admin"))["items"]
        assert {each["name"]: (each["tenant"], each["role"], each["state"]) for each in keys} == {
            "acme": ("acme", "operator", "active"),
            "viewer": ("acme", "viewer", "active"),
            "revoked": ("acme", "submitter", "revoked"),
            "other": ("other", "submitter", "active"),
        }
        audit = (await call("GET", "/api/v1/audit", "admin"))["items"]
        assert [each["action"] for each in audit if each["tenant"] == "acme"] == ["pause goal", "add goal"]

        file = f"/v1/files/{ids['file']}"
        await call("GET", file, "revoked", 401)
        await call("GET", file, "other", 404)
        await call("DELETE", file, "viewer", 403)
        await call("GET", f"{file}/content", "viewer", 403)
        assert await call("GET", f"{file}/content") == bytes(range(256))
        files = {each["filename"]: each["purpose"] for each in (await call("GET", "/v1/files"))["data"]}
        output = {f"{ids['finished_batch']}_output.jsonl": "batch_output"}
        assert files == {"notes.bin": "user_data", "done.jsonl": "batch", "open.jsonl": "batch"} | output

        unfinished, finished = (await call("GET", "/v1/batches"))["data"]
        assert (unfinished["id"], unfinished["status"]) == (ids["open_batch"], "in_progress")
        assert unfinished["request_counts"] == {"total": 6, "completed": 3, "failed": 0}
        assert (finished["status"], finished["metadata"]) == ("completed", {"word": "done"})
        assert await answers(call, finished) == [("line-0", "DONE 0"), ("line-1", "DONE 1")]
        assert await usage(call) == (5, 15, 10, 0.035)

        goal = await call("GET", f"/api/v1/goals/{ids['goal']}")
        assert (goal["desc"], goal["state"], goal["tenant"]) == ("Write more", "paused", "acme")
        cycles = (await call("GET", f"/api/v1/goals/{ids['goal']}/cycles"))["items"]
        for found, written in zip(cycles, ids["cycles"], strict=True):
            for field in ("number", "begun_us", "params", "tasks", "value", "reward"):
                assert found[field] == written[field]

        assert (await call("GET", "/api/v1/state/site.rank", "admin"))["value"] == 5
        history = (await call("GET", "/api/v1/state-history/site.rank", "admin"))["items"]
        assert sorted((each["version"], each["value"]) for each in history) == [(1, 9), (2, 5)]


async def test_the_unfinished_batch_finishes_and_repeats_no_finished_line(scheduler, ids):
    prompts = []

    class Echo:
        def generate(self, inputs):
            prompts.extend(each.text for each in inputs)
            return [ModelOutput(each.text, input_tokens=3, output_tokens=2) for each in inputs]

    scheduler.add_model("shout", Echo(), price={"input": 1000, "output": 2000})
    path = f"/v1/batches/{ids['open_batch']}"
    async with serving(scheduler, ids) as call, asyncio.timeout(60):
        await until(call, path, lambda batch: batch["status"] not in {"in_progress", "finalizing"})
        batch = await call("GET", path)
        assert (batch["status"], batch["error_file_id"]) == ("completed", None)
        texts = ["OPEN 0", "OPEN 1", "OPEN 2", "open 3", "open 4", "open 5"]
        assert await answers(call, batch) == [(f"line-{n}", text) for n, text in enumerate(texts)]
        assert sorted(prompts) == texts[3:]
        assert await usage(call) == (8, 24, 16, 0.056)


async def test_the_paused_goal_continues_and_reaches_its_target(scheduler, ids):
    scheduler.add_handler("write", lambda length: {"words": 100 + length})
    path = f"/api/v1/goals/{ids['goal']}"
    async with serving(scheduler, ids) as call, asyncio.timeout(60):
        await call("POST", f"{path}/resume")
        await until(call, path, lambda goal: goal["state"] != "active")
        assert (await call("GET", path))["state"] == "reached"
        await until(call, f"{path}/cycles", lambda page: len(page["items"]) > len(ids["cycles"]))
        newest = (await call("GET", f"{path}/cycles"))["items"][0]
        assert (newest["number"], newest["before"]) == (len(ids["cycles"]) + 1, ids["cycles"][0]["value"])
