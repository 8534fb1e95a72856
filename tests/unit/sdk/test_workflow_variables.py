"""Which differing variables keep the Python steps of two commands apart."""

import pytest

from wsaios.batches.sharing.run_needs import Needs, VariableNeed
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


@pytest.mark.parametrize(
    "name, source, has_given_up, conflicts, is_warned_of",
    [
        ("PATH", "PATH = Path('report.txt')", False, False, False),
        ("PATH", "os.environ['PATH']", False, True, True),
        ("PATH", "import subprocess\nPATH = Path('report.txt')", False, True, True),
        ("PATH", "import subprocess", False, False, True),
        ("PATH", "os.system('render')", False, False, True),
        ("PATH", "os.popen('render')", False, False, True),
        ("PATH", "shutil.which('render')", False, False, True),
        ("PATH", "await asyncio.create_subprocess_exec('render')", False, False, True),
        ("PATH", "ask(system='Be brief.')  # which is short", False, False, False),
        ("PATH", "", True, True, True),
        ("EDITOR", "EDITOR = 'Ann'", False, False, False),
        ("EDITOR", "import subprocess", True, False, False),
        ("EDITOR", "os.getenv('EDITOR')", False, True, True),
        ("PAGER", "", False, False, False),
        ("AWS_PAGER", "", False, False, False),
        ("ONCALL_PAGER", "from settings import ONCALL_PAGER", False, True, True),
    ],
)
def test_the_path_editor_and_pager_of_a_terminal_count_only_if_a_step_may_use_them(
    tmp_path, monkeypatch, *, name, source, has_given_up, conflicts, is_warned_of
):
    file = tmp_path / "jobs.py"
    file.write_text(source)
    monkeypatch.setenv(name, "of a shell")
    needs = Needs("salt", [], [], variables=VariableNeed(variable_digests("salt"), [bytes(file)], added=[]))
    if has_given_up:
        needs = needs.exact()
    monkeypatch.setenv(name, "of cron")
    assert conflicting_variables(needs.variables, "salt") == [name] * conflicts
    assert conflicting_variables(needs.strict().variables, "salt") == [name] * is_warned_of
