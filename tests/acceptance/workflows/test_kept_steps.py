"""Through failures, kills and retries with `keep_steps`, no stored step runs again and no key changes."""

import os
import random
import sys

import pytest

from tests.acceptance.workflows.retrying_program import ORDERS, PARTS
from tests.forking import forked

pytestmark = [pytest.mark.slow, pytest.mark.regression]
KILLS = 5


@pytest.mark.parametrize("kind, seed", [("sqlite", 1), ("postgres", 2)])
def test_no_stored_step_runs_again(request, tmp_path, kind, seed):
    url = request.getfixturevalue("postgres").fresh() if kind == "postgres" else f"sqlite:///{tmp_path}/work.db"
    rng = random.Random(seed)
    journal = tmp_path / "journal"

    def run(failpoint):
        program = [sys.executable, "-m", "tests.acceptance.workflows.retrying_program"]
        command = [*program, url, str(journal), str(rng.random())]
        env = os.environ | {"WSAIOS_FAILPOINT": failpoint}
        return forked.run(command, env=env, capture_output=True, text=True, timeout=90, check=False)

    places = [("ledger.before_commit", 30), ("ledger.steps", 6), ("ledger.runs", 6)]
    killed = [run(f"{place}@{rng.randint(2, most)}") for place, most in rng.choices(places, k=KILLS)]
    last = run("")
    assert killed[0].returncode != 0
    assert last.returncode == 0, last.stderr
    assert int(last.stdout) > 0

    stored = set()
    keys = {}
    for event, name, key in map(str.split, journal.read_text().splitlines()):
        assert keys.setdefault(name, key) == key
        if event == "stored":
            stored.add(name)
        else:
            assert name not in stored
    assert stored == {f"{order}/{part}" for order in ORDERS for part in PARTS}
