"""The environment variables and the code that the steps of a ``workflow run`` get beside another process."""

import json
import sys
from copy import copy

import pytest

from tests.acceptance.reruns.terminals import two_terminals
from tests.polling import until

pytestmark = pytest.mark.slow
SHOW = {"id": "show", "command": ["sh", "-c", 'echo "$PGDATABASE,$DRY_RUN" >> seen; echo $PGPASSWORD; exit 1']}
CALL = {"id": "call", "handler": "jobs:stage"}
PASSWORD = "made-up-51c0de77"  # noqa: S105


@pytest.fixture
def terminal(tmp_path):
    (tmp_path / "settings.py").write_text("import os\nVALUE = os.environ.get('STAGE')\n")
    (tmp_path / "jobs.py").write_text("import settings\ndef stage():\n    return settings.VALUE\n")
    with two_terminals(tmp_path) as (left, _):
        yield left


def having(terminal, **variables):
    other = copy(terminal)
    other.environment = terminal.environment | variables
    return other


def define(terminal, name, *steps):
    (terminal.folder / f"{name}.json").write_text(json.dumps({"name": name, "steps": steps}))
    return f"{name}.json"


def start_waiting(terminal, name):
    begin = {"id": "begin", "command": ["touch", name]}
    file = define(terminal, name, begin, CALL | {"wait_for": {"event": name}})
    command = terminal.start("workflow", "run", file, "--json")
    until((terminal.folder / name).exists)
    return command


def approve(terminal, name, command):
    with terminal.client() as client:
        client.signal(name)
    return command.end().json["result"]["call"]


@pytest.mark.regression
def test_a_joined_run_its_children_and_its_retry_give_commands_their_own_variables(terminal):
    show = SHOW | {"max_attempts": 1, "on_failure": "continue"}
    terminal.run("workflow", "publish", define(terminal, "child", show))
    nested = {"id": "nested", "command": [sys.executable, "-m", "wsaios", "workflow", "run", "child.json"]}
    file = define(terminal, "trial", show, {"id": "child", "workflow": "child"}, nested)
    start_waiting(having(terminal, PGDATABASE="live", DRY_RUN="1"), "release")
    second = having(terminal, PGDATABASE="test", PGPASSWORD=PASSWORD, LATIN="\udce9")
    joined = second.run("workflow", "run", file, "--json")
    assert "joined" in joined.err
    having(terminal, PGDATABASE="again").run("workflow", "retry", joined.json["run"]["id"], "--from", "show")
    assert (terminal.folder / "seen").read_text().split() == ["test,"] * 3 + ["again,"]
    assert not [
        path for path in terminal.folder.rglob("*") if path.is_file() and PASSWORD.encode() in path.read_bytes()
    ]


@pytest.mark.regression
def test_python_steps_and_those_of_child_workflows_get_their_own_variables(terminal):
    file = define(terminal, "child", CALL)
    terminal.run("workflow", "publish", file)
    first = start_waiting(having(terminal, STAGE="live"), "release")
    joined = having(terminal, STAGE="trial").run("workflow", "run", file, "--json")
    assert joined.json["result"] == {"call": "trial"}
    assert "warning" not in joined.err
    parent = define(terminal, "parent", {"id": "child", "workflow": "child"})
    alone = having(terminal, STAGE="test", AWS_PROFILE="test").run("workflow", "run", parent, "--json")
    assert alone.json["result"] == {"child": {"call": "test"}}
    assert approve(terminal, "release", first) == "live"


@pytest.mark.regression
def test_variables_that_steps_set_prevent_no_join_and_reach_the_commands_after_them(terminal):
    (terminal.folder / "days.py").write_text("import os\ndef choose():\n    os.environ['DAY'] = 'monday'\n")
    (terminal.folder / "plots.py").write_text(
        "import os\nos.environ['BACKEND'] = 'Agg'\ndef choose():\n    os.environ['SIZE'] = 'A4'\n"
    )
    day = {"id": "day", "handler": "days:choose"}
    begin = {"id": "begin", "command": ["touch", "begun"], "depends_on": ["day"]}
    terminal.start("workflow", "run", define(terminal, "first", day, begin, CALL | {"wait_for": {"event": "never"}}))
    until((terminal.folder / "begun").exists)
    size = {"id": "size", "handler": "plots:choose"}
    show = {"id": "show", "command": ["sh", "-c", "echo $DAY,$BACKEND,$SIZE,$TMUX_PANE"]}
    with_functions = define(terminal, "second", day, size, show | {"depends_on": ["day", "size"]})
    for file, expected in ((with_functions, "monday,Agg,A4,%9\n"), (define(terminal, "third", show), ",,,%9\n")):
        joined = having(terminal, TMUX_PANE="%9").run("workflow", "run", file, "--json")
        assert "joined" in joined.err
        assert "differs" not in joined.err
        assert joined.json["result"]["show"]["stdout"] == expected


@pytest.mark.regression
def test_a_run_that_gave_up_the_ledger_keeps_its_variables(terminal):
    first = start_waiting(having(terminal, STAGE="live"), "release")
    (terminal.folder / "other.py").write_text("import os\ndef stage():\n    return os.environ['STAGE']\n")
    file = define(terminal, "trial", {"id": "call", "handler": "other:stage", "wait_for": {"event": "trial"}})
    second = having(terminal, STAGE="test", OPENAI_API_KEY="other").start("workflow", "run", file, "--json")
    first.wait_for("because it differs in its key or server")
    with terminal.client() as client:
        until(lambda: client.runs(workflow="trial"))
    assert approve(terminal, "release", first) == "live"
    assert approve(terminal, "trial", second) == "test"


@pytest.mark.regression
def test_a_command_names_the_running_scheduler_and_the_files_that_it_has_not_reloaded(terminal):
    file = define(terminal, "night", CALL)
    with terminal.serving():
        first = terminal.run("workflow", "run", file, "--json")
        assert first.err.endswith("with its own environment variables and code\n")
        (terminal.folder / "jobs.py").write_text("def stage():\n    return 2\n")
        for words in (("run", file), ("retry", first.json["run"]["id"], "--from", "call")):
            assert "edited since its import: jobs.py\n" in terminal.run("workflow", *words).err


def nested_run(name, file, **variables):
    return {"id": name, "command": [sys.executable, "-m", "wsaios", "workflow", "run", file], "env": variables}


@pytest.mark.regression
def test_a_nested_run_executes_its_own_steps_or_says_why_it_cannot(terminal):
    own = nested_run("own", define(terminal, "own", CALL), STAGE="test")
    other = nested_run("other", define(terminal, "other", CALL), STAGE="test", OPENAI_API_KEY="other")
    outer = having(terminal, STAGE="live").run("workflow", "run", define(terminal, "outer", own, other), "--json")
    result = outer.json["result"]
    assert result["own"]["stderr"] == ""
    assert '{"call":"test"}' in result["own"]["stdout"]
    assert '{"call":"live"}' in result["other"]["stdout"]
    assert "because it differs in its key or server" in result["other"]["stderr"]
    assert outer.err.count("it differs in its key or server") == 1


@pytest.mark.regression
def test_a_nested_run_on_postgres_says_whose_variables_it_gets(tmp_path, postgres):
    with two_terminals(tmp_path, postgres.fresh()) as (terminal, _):
        inner = nested_run("inner", define(terminal, "inner", {"id": "only", "command": ["true"]}), DRY_RUN="1")
        outer = terminal.run("workflow", "run", define(terminal, "outer", inner), "--json")
    assert "with its own environment variables" in outer.json["result"]["inner"]["stderr"]


@pytest.mark.regression
def test_a_joined_command_shows_the_warnings_of_its_run_and_its_children_only(terminal):
    null = {"id": "read", "command": ["cat"], "stdin": "got ${null}"}
    terminal.run(
        "workflow", "publish", define(terminal, "child", {"id": "leave", "command": ["sh", "-c", "sleep 60 &"]})
    )
    start_waiting(terminal, "release")
    bystander = start_waiting(terminal, "bystander")
    joined = terminal.run("workflow", "run", define(terminal, "night", null, {"id": "child", "workflow": "child"}))
    assert "joined" in joined.err
    assert joined.err.count("got the text 'null'") == 1
    assert joined.err.count("left a process running") == 1
    approve(terminal, "bystander", bystander)
    assert "warning" not in bystander.err
