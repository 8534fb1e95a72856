"""Which model steps ask about each row of an input file."""

import json

import pytest

from tests.unit.definitions.workflow.texts import plan
from wsaios.definitions.workflow.file_steps import file_steps
from wsaios.scheduler.expressions.outline import Outlines

EARLIER = [
    {"id": "picked", "handler": "f", "args": {"rows": "${input.rows}"}},
    {
        "id": "each",
        "handler": "f",
        "foreach": "steps.picked.result",
        "args": {"n": "${item}"},
        "depends_on": ["picked"],
    },
    {"id": "other", "handler": "f", "when": "size(input.rows) > 0", "depends_on": ["each"]},
]


@pytest.mark.parametrize(
    "foreach, is_over_rows",
    [
        ("input.rows", True),
        ("input['rows'].filter(row, row.open).map(row, row.text)", True),
        ("steps.picked.result", True),
        ("steps.each.result", True),
        ("input.languages", False),
        ("steps.other.result", False),
        ("size(input.rows) > 0 ? ['French'] : []", False),
        ("['input']", False),
        ("", False),
    ],
)
def test_only_a_list_that_is_made_from_the_file_counts(foreach, is_over_rows):
    ask = {"id": "ask", "model": "m", "args": {"prompt": "${input.rows}"}, "depends_on": ["other"]}
    steps = [*EARLIER, ask | ({"foreach": foreach} if foreach else {})]
    declared = {name: {"type": "array"} for name in ("rows", "languages")}
    checked = plan(json.dumps({"name": "n", "input": declared, "steps": steps}))
    assert file_steps(checked, ["rows"], Outlines()) == (["ask"] if is_over_rows else [])
