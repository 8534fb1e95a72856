"""A repeated workflow pays only for the new rows of its input file."""

import json
import sys
from pathlib import Path

from tests.forking import forked
from tests.integration.inference.models.repeated_batch import files  # noqa: F401

ROWS = {"model": "openai:small", "foreach": "input.rows", "prompt": "On {word}"}


def run_workflow(service, steps, *flags):
    service.reset()
    Path("flow.json").write_text(json.dumps({"name": "flow", "input": {"rows": {"type": "array"}}, "steps": steps}))
    words = ["workflow", "run", "flow.json", "--input-file", "rows=in.csv", *flags]
    return forked.run([sys.executable, "-m", "wsaios", *words], capture_output=True, text=True).stderr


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
