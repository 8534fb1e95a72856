"""The CPU time that `--cpu-times` reports includes that of a test's processes, forked or not."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.cpu_times import folder_of

BUSY_S = 0.5
BUSY = f"""
import sys, time
while time.process_time() < {BUSY_S}:
    pass
print(flush=True)
sys.stdin.read()
"""
# In a process of its own, because the servers of other tests are among pytest's descendants.
MEASURE = f"""
import subprocess, sys, time
from tests.cpu_times import used_cpu_s
from tests.forking import forked

forked.enable()
pipes = {{"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}}
with forked.Popen([sys.executable, "-c", {BUSY!r}], preload=("json",), **pipes) as process:
    process.stdout.readline()
    while_running_s = used_cpu_s() - time.process_time()
print([while_running_s, used_cpu_s() - time.process_time()])
"""


def test_a_process_counts_while_it_runs_and_after_its_end():
    printed = subprocess.check_output([sys.executable, "-c", MEASURE], cwd=Path(__file__).parents[2])
    # Each part of the sum is rounded down to clock ticks.
    assert min(json.loads(printed)) > BUSY_S * 0.75


@pytest.mark.parametrize(
    "test_id, folder",
    [
        ("tests/unit/scheduler/core/test_core.py::test_it[a/b]", "tests/unit/scheduler"),
        ("tests/architecture/test_flags.py::test_it", "tests/architecture"),
    ],
)
def test_a_test_counts_for_its_folder_or_the_one_above(test_id, folder):
    assert folder_of(test_id) == folder
