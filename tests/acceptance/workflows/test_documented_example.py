"""The near-duplicates workflow in examples/ runs with the real model."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.acceptance.docs.documents import ROOT
from tests.integration.weights import required_weights

pytestmark = pytest.mark.slow


def test_the_documented_workflow_finds_near_duplicates(tmp_path: Path) -> None:
    required_weights()
    for path in (ROOT / "examples").glob("near_duplicates.*"):
        shutil.copy(path, tmp_path)
    command = [sys.executable, "-m", "wsaios", "workflow", "run", "near_duplicates.yaml", "--json"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=100, check=True)
    told = json.loads(done.stdout)
    assert told["run"]["state"] == "succeeded"
    assert len(told["result"]) == 3
    assert all(" ~ " in line and line >= "0.80" for line in told["result"])
