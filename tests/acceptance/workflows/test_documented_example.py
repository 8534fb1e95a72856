"""The near-duplicates workflow of docs/reference/workflows.md runs with the real model."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.acceptance.docs.documents import DOCS, blocks
from tests.integration.weights import required_weights

pytestmark = pytest.mark.slow


def test_the_documented_workflow_finds_near_duplicates(tmp_path: Path) -> None:
    required_weights()
    for block in blocks(DOCS / "reference" / "workflows.md"):
        if block.file.startswith("near."):
            (tmp_path / block.file).write_text(block.text, encoding="utf-8")
    command = [sys.executable, "-m", "wsaios", "workflow", "run", "near.yaml", "--json"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=100, check=True)
    told = json.loads(done.stdout)
    assert told["run"]["state"] == "succeeded"
    assert len(told["result"]) == 3
    assert all(" ~ " in line and line >= "0.80" for line in told["result"])
