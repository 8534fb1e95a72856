import json

import pytest
from typer.testing import CliRunner

from wsaios.cli.root import app


@pytest.mark.slow
@pytest.mark.regression
def test_default_quanta_are_lengthened_for_long_requests_and_the_note_reproduces_the_result(tmp_path):
    trace = tmp_path / "trace.csv"
    trace.write_text("arrival,service\n" + "0,1000\n" * 33, encoding="utf-8")

    def run(policy):
        done = CliRunner().invoke(app, ["simulate", str(trace), "--slots", "32", "--json", "--policy", policy])
        return json.loads(done.stdout)["policies"][0]["classes"], done.stderr

    policy = "mlfq:quanta_ms=400,800,1600:boost_s=100"
    classes, note = run("mlfq")
    assert policy in note
    assert run(policy) == (classes, "")
