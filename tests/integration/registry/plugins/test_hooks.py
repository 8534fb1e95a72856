"""Hooks of a running scheduler."""

import json
import sys

import httpx
import pytest

from tests.polling import eventually
from tests.servers.process_groups import HANGING, gone, pids_in
from wsaios import Scheduler
from wsaios.kernel.errors import RunFailed


def python(code):
    return [sys.executable, "-I", "-S", "-c", f"import sys, time\n{code}"]


def recording(event, file=None, **fields):
    append = python("with open(sys.argv[1], 'ab') as file: file.write(sys.stdin.buffer.read())")
    return {"event": event, "script": [*append, file or event], "timeout": 60, **fields}


def recorded(file):
    return [json.loads(line) for line in file.read_text().splitlines()]


def counts_of(scheduler):
    return scheduler._plugins.counts  # noqa: SLF001


async def invert(n):
    return 1 / n


def scheduler_in(folder):
    made = Scheduler(f"sqlite:///{folder}/work.db")
    made.add_handler("invert", invert, max_attempts=1)
    return made


async def test_a_script_gets_each_event_as_json(enable):
    events = ("scheduler.started", "scheduler.stopped", "task.ended", "batch.ended", "run.ended")
    failures = recording("task.ended", "failures", states=["failed"])
    folder = enable(*map(recording, events), failures, settings="stop_s = 60")
    async with scheduler_in(folder) as scheduler:
        task = await scheduler.submit("invert", {"n": 4}, tenant="acme")
        await task.result(60)
        batch = await scheduler.submit_many("invert", [{"n": 1}, {"n": 2}])
        await batch.wait(60)
        run = await scheduler.run_workflow({"name": "w", "steps": [{"id": "a", "handler": "invert", "args": {"n": 0}}]})
        with pytest.raises(RunFailed):
            await run.result(60)
    found = {event: recorded(folder / event) for event in events}
    assert [[each["type"] for each in found[event]] for event in events] == [
        [event] * count for event, count in zip(events, (1, 1, 4, 1, 1), strict=True)
    ]
    first, batches, runs = (found[event][0]["data"] for event in events[2:])
    assert (first["id"], first["tenant"], first["state"], first["result"]) == (task.id, "acme", "succeeded", 0.25)
    assert (batches["id"], batches["ended"]) == (batch.id, {"succeeded": 2})
    assert (runs["id"], runs["state"], runs["failure"]["kind"]) == (run.id, "failed", "StepFailed")
    assert [each["data"]["failure"]["kind"] for each in recorded(folder / "failures")] == ["ZeroDivisionError"]


@pytest.mark.parametrize(
    "script, limit_s, outcome, reason",
    [
        (python("print('no token', file=sys.stderr); sys.exit(4)"), 60, "failed", "it exited with code 4: no token"),
        (python("while True: print('y' * 999)"), 60, "failed", "at most 1 MiB"),
        (python("time.sleep(600)"), 0.05, "timed_out", "killed after 0.05 s"),
    ],
)
async def test_a_bad_hook_is_logged_and_counted_and_harms_nothing(enable, capsys, script, limit_s, outcome, reason):
    folder = enable({"event": "task.ended", "script": script, "timeout": limit_s}, recording("task.ended"))
    async with scheduler_in(folder) as scheduler, httpx.AsyncClient(trust_env=False) as http:
        url = await scheduler.serve_metrics(0)
        assert [await (await scheduler.submit("invert", {"n": n})).result(60) for n in (1, 2, 4)] == [1, 0.5, 0.25]
        await eventually(lambda: sum(counts_of(scheduler).values()) == 6)
        metrics = (await http.get(url)).text
    for each in (outcome, "succeeded"):
        assert f'wsaios_plugin_events_total{{event="task.ended",outcome="{each}",plugin="mine"}} 3.0' in metrics
    assert len(recorded(folder / "task.ended")) == 3
    assert reason in capsys.readouterr().err


async def test_a_hanging_hook_drops_its_own_events_and_is_killed_at_the_stop(enable, capsys):
    hanging = {"event": "task.ended", "script": ["sh", "-c", HANGING], "timeout": 600}
    folder = enable(hanging, recording("batch.ended"), settings="queue_size = 5\nstop_s = 0")
    async with scheduler_in(folder) as scheduler:
        await scheduler.submit("invert", {"n": 1})
        pids = await pids_in(folder)
        await (await scheduler.submit_many("invert", [{"n": 1}] * 200)).wait(60)
        counts = counts_of(scheduler)
        await eventually(lambda: counts["mine", "batch.ended", "succeeded"])
        assert counts["mine", "task.ended", "dropped"] == 195
    await gone(pids)
    assert (counts["mine", "task.ended", "dropped"], counts["mine", "task.ended", "timed_out"]) == (200, 1)
    assert "its queue is full" in capsys.readouterr().err


async def test_a_python_script_runs_with_the_schedulers_interpreter(enable):
    folder = enable({"event": "scheduler.started", "script": "hook.py", "timeout": 60}, settings="stop_s = 60")
    (folder / "hook.py").write_text("import sys; open('prefix', 'a').write(sys.prefix + '\\n')")
    scheduler = scheduler_in(folder)
    for _ in range(2):
        await scheduler.start()
        await scheduler.stop()
    assert (folder / "prefix").read_text().splitlines() == [sys.prefix] * 2


async def test_a_script_receives_alerts(enable):
    settings = "[alerts]\ninterval_s = 0.1\n[alerts.queue_length]\nabove = 1\nbatches = true\nfor_s = 0\n"
    folder = enable(recording("alert.firing"), settings=settings)
    async with scheduler_in(folder) as scheduler:
        await scheduler.drain()
        await scheduler.submit_many("invert", [{"n": 1}] * 5)
        await eventually(lambda: any(counts_of(scheduler).values()))
    (alert,) = recorded(folder / "alert.firing")
    assert (alert["data"]["name"], alert["data"]["value"]) == ("queue_length", 5)
