"""The same durable function in a worker process, on a Celery worker, and through the service and the command."""

import asyncio
import json
import os
import secrets
import shutil
import time

import pytest
from typer.testing import CliRunner

from tests.integration.engines.cluster.helpers import Cluster
from tests.integration.engines.durable import functions
from tests.integration.engines.durable.conftest import LIMIT_S, suspended
from tests.integration.engines.durable.helpers import has_step
from tests.integration.server.service.helpers import finished, ok, problem, submit
from tests.polling import eventually
from tests.servers.redis import served_redis
from tests.servers.wsaios_serve import Served
from wsaios import LaneSpec, Scheduler
from wsaios.cli.task.commands import task as task_command

pytestmark = pytest.mark.slow


async def check_refund(scheduler, log, **options):
    task = await scheduler.submit("refund", {"log": str(log)}, **options)

    async def waits():
        why = await task.why()
        assert why.state != "failed", why
        return (why.state, why.waits_for) == ("pending", "event")

    await eventually(waits)
    await task.signal("approval", "yes")
    result = await task.result(LIMIT_S)
    assert result["rows"] == [2, 6]
    assert result["pid"] != os.getpid()
    assert log.read_text().splitlines() == functions.EFFECTS
    status = await task.status()
    assert (status.attempt, status.usage.cost) == (2, 0.75)


async def check_undo(scheduler, log, wait):
    task = await scheduler.submit("book", {"log": str(log), "wait": wait}, concurrency_key=str(log))
    await has_step(task, "paid", "waiting")
    # Nothing shows that a call has been parked, which takes a tenth of a second.
    await (suspended(task) if wait == "event" else asyncio.sleep(2))
    await task.cancel()
    await has_step(task, "undo")
    assert log.read_text().splitlines() == ["undone"]


async def check_undo_waits_for_its_step(scheduler, log, *, gives_up):
    task = await scheduler.submit("reserve", {"log": str(log), "gives_up": gives_up})
    if gives_up:
        await task.result(60)
    else:
        await eventually(log.exists)
        await task.cancel()
        await has_step(task, "undo")
    assert log.read_text().splitlines() == ["asked", "held", "undone"]


async def check_undos(scheduler, folder):
    await check_undo_waits_for_its_step(scheduler, folder / "cancelled", gives_up=False)
    await check_undo_waits_for_its_step(scheduler, folder / "given up", gives_up=True)
    await asyncio.gather(*(check_undo(scheduler, folder / wait, wait) for wait in ("event", "child")))


async def test_a_function_and_its_children_share_a_process_lane_with_one_slot(tmp_path):
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db", lanes={"process": LaneSpec("process", 1, "process")})
    async with functions.register(scheduler, lane="process"):
        await check_refund(scheduler, tmp_path / "log", tenant="acme")
        await check_undos(scheduler, tmp_path)


async def test_a_function_and_its_children_share_a_celery_worker_with_one_slot(tmp_path):
    (tmp_path / "redis").mkdir()
    with served_redis(tmp_path / "redis") as redis, Cluster(tmp_path, redis.url, f"l{secrets.token_hex(3)}") as cluster:
        cluster.configure('handlers = ["refund", "double", "book", "read", "undo", "reserve"]\n')
        shutil.copy(functions.__file__, cluster.away)
        cluster.worker("--app", "functions:app", "--slots", 1)
        async with cluster.scheduler() as scheduler:
            await check_refund(scheduler, tmp_path / "log", tenant="acme")
            await check_undos(scheduler, tmp_path)


def test_an_approval_through_the_service_and_the_command(tmp_path, caplog):
    ledger = str(tmp_path / "work.db")

    def command(*arguments):
        done = CliRunner().invoke(task_command, [*arguments, "--ledger", ledger])
        assert done.exit_code == 0, done.output
        return done.output

    app = ("--app", "tests.integration.engines.durable.functions:app")
    with Served(tmp_path, *app, env={"WSAIOS_LEDGER": ledger}) as served:
        http, other, viewer = (
            served.client(served.new_key(*each)) for each in [("a", "operator"), ("b", "admin"), ("a", "viewer")]
        )
        first, second = (submit(http, "refund", {"log": name}, max_cost=5, max_attempts=1) for name in ("1", "2"))
        deadline_s = time.monotonic() + LIMIT_S
        while len(waits := ok(http.get("/waits"))["items"]) < 2 and time.monotonic() < deadline_s:
            time.sleep(0.05)
        assert [(each["task"], each["event"], each["show"]) for each in waits] == [
            (task, "approval", {"amount": 4}) for task in (first, second)
        ]
        cursor = ok(http.get("/waits", params={"limit": 1}))["next"]
        assert ok(http.get("/waits", params={"cursor": cursor}))["items"] == waits[1:]
        assert ok(other.get("/waits"))["items"] == []

        approval, key = {"event": "approval", "data": "yes"}, {"Idempotency-Key": "once"}
        problem(other.post(f"/tasks/{first}/signal", json=approval), 404)
        problem(viewer.post(f"/tasks/{first}/signal", json=approval), 403)
        problem(http.post(f"/tasks/{first}/signal", json=approval | {"since": "2020-01-01T00:00:00Z"}), 409)
        approval["since"] = waits[0]["since"]
        ok(http.post(f"/tasks/{first}/signal", json=approval, headers=key))
        assert finished(http, f"/tasks/{first}")["state"] == "failed"
        assert ok(http.post(f"/tasks/{first}/signal", json=approval, headers=key))["repeated"]
        problem(http.post(f"/tasks/{first}/signal", json=approval), 409)
        ok(http.post(f"/tasks/{first}/replay", json={"from_step": "answered"}))
        assert finished(http, f"/tasks/{first}")["state"] == "succeeded"
        steps = {each["name"]: each for each in ok(http.get(f"/tasks/{first}/steps"))["items"]}
        assert list(steps) == ["look-up", "decline", "plan", "rows", "approval", "answered", "cool-off", "pay"]
        assert (steps["plan"]["result"], steps["rows"]["usage"]["cost"]) == (4, 0.5)
        assert not steps["approval"]["sent_by"].startswith("user:")
        assert (tmp_path / "1").read_text().count("answered") == 2

        assert '{"amount":4}' in command("show", second)
        assert "it waits for 'approval'" in command("signal", second, "aproval")
        assert "aproval" not in caplog.text
        for words in ("has the event", "already had"):
            assert words in command("signal", second, "approval", "--data", '"yes"', "--idempotency-key", "k")
        finished(http, f"/tasks/{second}")
        assert "sent by user:" in command("show", second)
        assert json.loads(command("show", second, "--json"))["steps"][-1]["error"] == "LookupError: pay"
        command("replay", second, "--from", "pay")
        assert finished(http, f"/tasks/{second}")["state"] == "succeeded"
