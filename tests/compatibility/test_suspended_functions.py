"""A function that release 0.8.0 has suspended replays as it does on that release. It needs Git."""

import json
import os
import shutil
import subprocess
import sys

import pytest

from tests.compatibility import events_workload
from tests.compatibility.releases import environment_of

pytestmark = pytest.mark.slow


def run(variables, *arguments):
    command = [sys.executable, events_workload.__file__, *arguments]
    done = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout), done.stderr


@pytest.mark.timeout(400)
def test_its_stored_waits_and_models_give_what_they_gave(tmp_path):
    release = environment_of("0.8.0", tmp_path / "release")
    (tmp_path / "old").mkdir()
    task_id, _ = run(release, "suspend", f"sqlite:///{tmp_path}/old/work.db")
    shutil.copytree(tmp_path / "old", tmp_path / "new")
    before, _ = run(release, "finish", f"sqlite:///{tmp_path}/old/work.db", task_id)
    today, log = run({}, "finish", f"sqlite:///{tmp_path}/new/work.db", task_id)
    # That release lost the first upload, and set every field. Later steps may depend on both.
    models = [{"name": "Mart", "city": None}, {"name": "Shop", "city": None}]
    assert today == before == {"received": ["hello", 2, 3], "models": models}
    assert "['misspelt']" in log
