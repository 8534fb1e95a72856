"""Anomalies of a real scheduler become alerts, and resolve."""

# ruff: noqa: SLF001  # the monitor is not public

import asyncio
from datetime import UTC, datetime
from types import SimpleNamespace

import msgspec
import pytest

from tests.integration.monitoring.alerts.site import Site, alerts_when
from tests.polling import eventually
from wsaios.kernel.errors import RunFailed, TaskFailed
from wsaios.kernel.ports.workers import WorkerList, WorkerView

LANES = "lanes.narrow.slots = 1\n"
ALERTS = f"""{LANES}
[alerts]
interval_s = 0.01
utilization.enabled = false
latency.enabled = false
[anomalies]
interval_s = 0.01
"""


@pytest.fixture
async def site(tmp_path):
    made = Site(f"sqlite:///{tmp_path}/work.db", tmp_path)
    yield made
    await made.close()


async def sampling(site, config):
    """Start a scheduler, and wait for its first sample."""
    scheduler = await site.open(config)
    await eventually(lambda: scheduler._monitor._term)
    return scheduler


async def alert(scheduler, name, subject, state="firing"):
    def matching(found):
        listed = [*found.active, *found.history]
        return [each for each in listed if (each.name, each.subject, each.state) == (name, subject, state)]

    return matching(await alerts_when(scheduler, matching))[0]


def one_step(handler):
    return {"name": "nightly", "steps": [{"id": "only", "handler": handler}]}


async def test_a_task_and_its_run_are_overdue_while_they_run(site):
    scheduler = await sampling(site, ALERTS + "overdue = { warm_up = 1, min_s = 0.05 }")
    site.gate.set()
    await (await scheduler.run_workflow(one_step("block"))).result()
    site.gate.clear()
    run = await scheduler.run_workflow(one_step("block"))
    await alerts_when(scheduler, lambda found: any(run.id in each.message for each in found.active))
    assert "usual time" in (await alert(scheduler, "overdue", "handler:block")).message
    site.gate.set()
    for subject in ("handler:block", "workflow:nightly"):
        await alert(scheduler, "overdue", subject, "resolved")


async def test_three_failures_of_a_handler_and_a_workflow_fire_until_a_success(site):
    scheduler = await sampling(site, ALERTS)

    async def flaky():
        if not site.gate.is_set():
            raise KeyError("a secret")

    scheduler.add_handler("flaky", flaky, max_attempts=1)
    for _ in range(3):
        with pytest.raises(RunFailed):
            await (await scheduler.run_workflow(one_step("flaky"))).result()
    assert (
        await alert(scheduler, "failures", "handler:flaky")
    ).message == "3 failures in a row, the last with KeyError"
    await alert(scheduler, "failures", "workflow:nightly")
    site.gate.set()
    await (await scheduler.run_workflow(one_step("flaky"))).result()
    for subject in ("handler:flaky", "workflow:nightly"):
        await alert(scheduler, "failures", subject, "resolved")


async def test_an_anomaly_may_lead_to_degraded_mode(site):
    config = ALERTS.replace("[anomalies]", "watch_s = 0\ndegrade = {}\n[anomalies]") + "failures.degrades = true"
    scheduler = await sampling(site, config)
    await scheduler.submit_many("fail", [{}] * 3)
    found = await alerts_when(scheduler, lambda found: any(each.actions for each in found.active))
    assert [(each.name, each.actions[0].kind) for each in found.active if each.actions] == [("failures", "degrade")]


@pytest.mark.slow
async def test_adding_the_table_to_a_running_scheduler_turns_alerts_on(site):
    scheduler = await site.open(LANES)
    await scheduler.watch_config()
    (site.folder / "wsaios.toml").write_text(f"{LANES}[anomalies]")
    await eventually(lambda: scheduler._monitor._term)
    for _ in range(3):
        with pytest.raises(TaskFailed):
            await scheduler.result(await scheduler.submit("fail", {}))
    await alert(scheduler, "failures", "handler:fail")


async def test_the_memory_of_the_scheduler_and_the_cpu_of_a_worker_are_watched(site, monkeypatch):
    resident = "wsaios.system.processes.resident_bytes"
    monkeypatch.setattr(resident, lambda: 100 << 20)
    scheduler = await site.open(ALERTS + "resources = { warm_up = 3, samples = 2 }")
    idle = WorkerView("w1", "far", "active", 1, 0, 1, [], [], {}, {}, 0.1, 0.5, None, 0, datetime.now(UTC))
    busy = asyncio.Event()

    def workers():
        return WorkerList([msgspec.structs.replace(idle, cpu=0.95) if busy.is_set() else idle])

    scheduler._wiring.service.workers.source = SimpleNamespace(workers=workers)
    # The alerts read the workers too, so the number of readings doesn't say that the baseline has warmed up.
    baseline, _ = scheduler._monitor.anomalies._detectors._resources._series.use("cpu worker:w1")
    await eventually(lambda: baseline.count >= 3)
    busy.set()
    assert (await alert(scheduler, "cpu", "worker:w1")).value == 0.95
    monkeypatch.setattr(resident, lambda: 900 << 20)
    assert (await alert(scheduler, "memory", "scheduler")).message.startswith("memory use is 900 MiB")
    busy.clear()
    await alert(scheduler, "cpu", "worker:w1", "resolved")


async def test_a_queue_far_above_its_forecast_fires(site):
    scheduler = await site.open(ALERTS + "forecast = { step_s = 0.01, min_queue_length = 1 }")
    series = scheduler._monitor.anomalies._detectors._forecasts._series
    await eventually(lambda: any(each.untrained_steps > 31 for each in series.values()))
    await site.overload(scheduler)
    await alerts_when(scheduler, lambda found: any("length" in each.name for each in [*found.active, *found.history]))
    site.gate.set()
    await alert(scheduler, "queue_length_forecast", "lane:narrow", "resolved")
