"""The variables that one workflow's modules set on import stay out of the runs of other commands."""

import json
from copy import copy

import pytest

from tests.acceptance.reruns.terminals import two_terminals
from tests.polling import until

pytestmark = pytest.mark.slow
READS = "import os\ndef read():\n    return [os.environ.get(name, '') for name in ('PGDATABASE', 'STAGE', 'REGION')]\n"
CHANGES = "import os\nos.environ.update(PGDATABASE='live', STAGE='live')\nos.environ.pop('REGION', None)\n"
ADDS = "import os\nos.environ['STAGE'] = 'live'\n"
ADDS_KEY = "import os\nos.environ['CRM_API_KEY'] = 'key'\n"
JOBS = "import {}, reader\ndef read():\n    return reader.read()\n"
ECHO = {"id": "echo", "command": ["sh", "-c", 'printf %s "$PGDATABASE,$STAGE,$REGION"']}
HOLD = {"id": "hold", "command": ["sh", "-c", "touch busy; until [ -e go ]; do sleep 0.1; done"]}


@pytest.fixture
def terminal(tmp_path, request):
    (tmp_path / "reader.py").write_text(READS)
    for module, source in (("changes", CHANGES), ("adds", ADDS), ("adds_key", ADDS_KEY), ("plain", "")):
        (tmp_path / f"{module}.py").write_text(source)
        (tmp_path / f"{module}_jobs.py").write_text(JOBS.format(module))
    on_postgres = getattr(request, "param", "") == "postgres"
    with two_terminals(tmp_path, request.getfixturevalue("postgres").fresh() if on_postgres else None) as (left, _):
        left.environment = {name: value for name, value in left.environment.items() if name != "PGDATABASE"}
        yield left


def having(terminal, **variables):
    other = copy(terminal)
    other.environment = terminal.environment | variables
    return other


def call(module):
    return {"id": "call", "handler": f"{module}:read"}


def define(terminal, name, *steps):
    (terminal.folder / f"{name}.json").write_text(json.dumps({"name": name, "steps": steps}))
    return f"{name}.json"


def start_waiting(terminal, *steps):
    """Start a run whose steps come after an approval, and return its command once it only waits."""
    begin = {"id": "begin", "command": ["touch", "begun"]}
    approval = {"id": "approval", "wait_for": {"event": "approval"}}
    file = define(terminal, "release", begin, approval, *(step | {"depends_on": ["approval"]} for step in steps))
    command = terminal.start("workflow", "run", file, "--json")
    until((terminal.folder / "begun").exists)
    with terminal.client() as client:
        [run] = client.runs(workflow="release")
        until(lambda: any(step.state == "succeeded" for step in client.run_steps(run.id)))
    return command


def approve(terminal, command):
    with terminal.client() as client:
        client.signal("approval")
    return command.end()


def run(terminal, *steps):
    return terminal.run("workflow", "run", define(terminal, "trial", *steps), "--json")


def seen_by(command):
    """Return the variables that the run's function and its program have seen."""
    result = command.json["result"]
    return ",".join(result["call"]), result["echo"]["stdout"]


@pytest.mark.parametrize("terminal", ["sqlite", "postgres"], indirect=True)
@pytest.mark.parametrize("first, second", [("changes_jobs", "plain_jobs"), ("plain_jobs", "changes_jobs")])
@pytest.mark.regression
def test_two_runs_each_keep_their_own_variables(terminal, first, second):
    expected = {"changes_jobs": ("live,live,",) * 2, "plain_jobs": (",test,north",) * 2}
    shell = having(terminal, STAGE="test", REGION="north")
    waiting = start_waiting(shell, call(first), ECHO)
    trial = run(shell, call(second), ECHO)
    assert seen_by(trial) == expected[second]
    assert seen_by(approve(terminal, waiting)) == expected[first]
    assert "warning" not in trial.err + waiting.err


@pytest.mark.regression
def test_a_killed_runs_child_imports_its_module_only_when_the_run_is_continued(terminal):
    wait = {"wait_for": {"event": "child"}}
    child = define(terminal, "child", call("changes_jobs") | wait, ECHO | wait)
    terminal.run("workflow", "publish", child)
    parent = define(terminal, "parent", {"id": "child", "workflow": "child"})
    killed = terminal.start("workflow", "run", parent)
    with terminal.client() as client:
        until(lambda: client.runs(workflow="child"))
        killed.process.kill()
        killed.process.wait()
        assert seen_by(run(terminal, call("plain_jobs"), ECHO)) == (",,", ",,")
        owner = start_waiting(terminal, ECHO)
        continued = terminal.start("workflow", "run", parent, "--json")
        client.signal("child")
    assert continued.end().json["result"]["child"]["call"] == ["live", "live", ""]
    assert approve(terminal, owner).json["result"]["echo"]["stdout"] == ",,"


@pytest.mark.parametrize(
    "first, second", [("adds_key_jobs", "plain_jobs"), ("adds_jobs", "reader"), ("reader", "adds_jobs")]
)
@pytest.mark.regression
def test_an_approved_run_goes_on_beside_a_busy_one_despite_an_added_variable(terminal, first, second):
    waiting = start_waiting(terminal, call(first))
    busy = terminal.start("workflow", "run", define(terminal, "night", call(second), HOLD))
    try:
        until((terminal.folder / "busy").exists)
        with terminal.client() as client:
            client.signal("approval")
            until(lambda: client.runs(["succeeded"], workflow="release"))
    finally:
        (terminal.folder / "go").touch()
    for command, module in ((waiting.end(), first), (busy.end(), second)):
        assert ('"live"' in command.out) == (module == "adds_jobs")
        assert "warning" not in command.err


@pytest.mark.regression
def test_a_run_without_python_steps_keeps_its_variables_when_another_joins(terminal):
    waiting = start_waiting(terminal, ECHO)
    joined = run(terminal, call("adds_jobs"), ECHO)
    assert "joined" in joined.err
    assert seen_by(joined) == (",live,", ",live,")
    assert approve(terminal, waiting).json["result"]["echo"]["stdout"] == ",,"
    assert "warning" not in waiting.err


@pytest.mark.regression
def test_a_queued_run_keeps_the_variables_of_its_module_and_the_command_is_warned(terminal):
    terminal.run("workflow", "run", define(terminal, "queued", call("changes_jobs"), ECHO), "--detach")
    waiting = start_waiting(having(terminal, REGION="north"), call("plain_jobs"))
    with terminal.client() as client:
        until(lambda: client.runs(["succeeded"], workflow="queued"))
    assert "PGDATABASE, REGION, STAGE" in approve(terminal, waiting).err
