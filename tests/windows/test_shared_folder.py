"""Several runs in one folder on Windows."""

import json
from functools import partial

from tests.acceptance.batch.three_runs import check_three_runs

JOBS = """
import os, pathlib, time
PRICE = pathlib.Path("price").read_text()

def quote():
    print(f"quoted {PRICE}", flush=True)

def hold():
    print("holding", flush=True)
    while not os.path.exists("go"):
        time.sleep(0.1)
"""


def test_three_runs_with_two_models_are_killed_or_end_in_any_order(windows, service):
    check_three_runs(windows.folder, service, partial(windows.started, "python", "-m", "wsaios"), seed=5)


def test_a_joined_workflow_executes_its_own_steps_and_outlasts_the_first(windows):
    quote = {"id": "quote", "handler": "jobs:quote"}
    hold = {"id": "hold", "handler": "jobs:hold", "depends_on": ["quote"]}
    program = {"id": "program", "command": ["python", "-c", "open('ran', 'x')"], "depends_on": ["hold"]}
    approval = {"id": "approval", "wait_for": {"event": "approval"}}
    windows.write("jobs.py", JOBS)
    windows.write("first.json", json.dumps({"name": "first", "steps": [quote, approval]}))
    windows.write("second.json", json.dumps({"name": "second", "steps": [quote, hold, program]}))
    started = partial(windows.started, "python", "-m", "wsaios", "workflow", "run")
    windows.write("price", "20")
    with started("first.json") as first:
        first.wait_for("quoted 20")
        windows.write("price", "25")
        with started("second.json") as second:
            second.wait_for("holding")
            first.kill()
            windows.write("go", "")
            assert second.finish() == 0, second.output
    assert "joined" in second.output
    assert "quoted 25" in second.output
    assert second.output.count("holding") == 1
    assert (windows.folder / "ran").exists()
