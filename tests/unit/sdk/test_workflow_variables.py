"""Which differing variables keep the Python steps of two commands apart."""

import pytest

from wsaios.batches.sharing.run_needs import VariableNeed
from wsaios.sdk.workflow_command.variables import conflicting_variables, variable_digests


@pytest.mark.parametrize("theirs, own", [("1", "2"), (None, ""), ("1", None)])
@pytest.mark.parametrize(
    "name, source, conflicts, conflicts_if_strict",
    [
        ("DRY_RUN", "os.getenv('DRY_RUN')", True, True),
        ("DRY_RUN", "NO_DRY_RUN = 1", False, True),
        ("PGDATABASE", "", True, True),
        ("AWS_PROFILE", "", True, True),
        ("COLUMNS", "COLUMNS = ['id']", False, False),
        ("INVOCATION_ID", "os.getenv('INVOCATION_ID')", True, True),
        ("_", "'_'.join(words)", False, False),
    ],
)
def test_a_variable_conflicts_if_a_step_may_read_it(
    tmp_path, monkeypatch, *, theirs, own, name, source, conflicts, conflicts_if_strict
):
    def assign(value):
        monkeypatch.delenv(name, raising=False)
        if value is not None:
            monkeypatch.setenv(name, value)

    file = tmp_path / "jobs.py"
    file.write_text(source)
    assign(theirs)
    digests = variable_digests("salt")
    assign(own)
    for is_strict, expected in ((False, conflicts), (True, conflicts_if_strict)):
        assert conflicting_variables(VariableNeed(digests, [bytes(file)], is_strict), "salt") == [name] * expected
