"""What repeating a workflow's command on an input file does."""

import json
import sys
from pathlib import Path

from typer.testing import CliRunner

from tests.forking import forked
from tests.integration.inference.models.repeated_batch import files  # noqa: F401
from wsaios import Client
from wsaios.cli.exit_codes import TRY_AGAIN
from wsaios.cli.root import app

ROWS = {"model": "openai:small", "foreach": "input.rows", "prompt": "On {word}"}
COMMAND = ["workflow", "run", "flow.json", "--input-file", "rows=in.csv"]


def definition(steps):
    return json.dumps({"name": "flow", "input": {"rows": {"type": "array"}}, "steps": steps})


def run_workflow(service, steps, *flags):
    service.reset()
    Path("flow.json").write_text(definition(steps))
    return forked.run([sys.executable, "-m", "wsaios", *COMMAND, *flags], capture_output=True, text=True).stderr


def test_rows_are_reused_after_a_failure_and_a_success_but_not_from_another_step(service):
    steps = [
        {"id": "ask", **ROWS},
        {"id": "save", "command": ["cat", "made"], "depends_on": ["ask"], "max_attempts": 1},
    ]
    run_workflow(service, steps)
    Path("made").touch()
    assert "unchanged rows of 'ask'" in run_workflow(service, steps)
    assert service.prompts == []

    Path("in.csv").write_text("word\ngin\ntea\n")
    assert "asks and pays again" not in run_workflow(service, steps)
    assert service.prompts == ["On gin"]

    for more, flags in [
        ([{"id": "second", **ROWS}], ()),
        ([], ["--fresh"]),
        ([{"id": "second", "reuse": False, **ROWS}], ()),
    ]:
        run_workflow(service, steps + more, *flags)
        assert service.prompts == ["On gin", "On tea"]


def test_other_steps_ask_again(service):
    steps = [{"id": "ask", **ROWS}, {"id": "tip", **ROWS, "foreach": "[{'word': 'today'}]"}]
    run_workflow(service, steps)
    assert "pays again for its other model steps" in run_workflow(service, steps)
    assert service.prompts == ["On today"]


def test_an_unfinished_run_with_an_expression_in_a_script_continues_only_by_its_id(service, monkeypatch):
    Path("wsaios.toml").write_text('[models.chat]\nmodel = "small"\nrunning = 1\nprice = { input = 1e6, output = 0 }\n')
    save = {"id": "save", "command": ["sh", "-c", "echo ${size(steps.ask.result)} >> saved"], "depends_on": ["ask"]}
    steps = [{"id": "ask", **ROWS, "model": "chat"}, save]
    with monkeypatch.context() as patch:
        patch.setattr("wsaios.definitions.workflow.commands._script_positions", lambda _: ())
        Path("flow.json").write_text(definition(steps))
        paused = CliRunner().invoke(app, [*COMMAND, "--max-cost", "8"])
    assert paused.exit_code == TRY_AGAIN, paused.output
    assert "pass it after the script" in run_workflow(service, steps, "--max-cost", "100")
    with Client() as client:
        (run,) = client.runs()
    finished = CliRunner().invoke(app, ["workflow", "run", run.id, "--max-cost", "100"])
    assert finished.exit_code == 0, finished.output
    assert Path("saved").read_text() == "3\n"
