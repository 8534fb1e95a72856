"""The batch of the guide to functions, killed in the middle and started again, with fewer rows."""

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.acceptance.docs.documents import DOCS, blocks
from tests.acceptance.docs.environments import environment

pytestmark = pytest.mark.slow

ROWS = 160
COMMAND = (sys.executable, "-m", "wsaios", "batch", "run", "many.csv", "--handler", "judge:mood", "--id", "id", "--out")


def prepared(folder: Path) -> Path:
    for block in blocks(DOCS / "how-to" / "run-a-function-on-rows.md"):
        if block.file:
            (folder / block.file).write_text(block.text, encoding="utf-8")
    (folder / "many.csv").write_text("id,review\n" + "".join(f"r{number},great and fast\n" for number in range(ROWS)))
    return folder


def killed_on_its_way(folder: Path) -> str:
    """What it told before it was killed: a part of the rows was done by then."""
    process = subprocess.Popen(
        [*COMMAND, "many.jsonl"],
        cwd=folder,
        env=environment(),
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
    )
    with process:
        assert process.stderr is not None
        told = next(line for line in process.stderr if line.startswith("running: "))
        process.send_signal(signal.SIGKILL)
    assert process.returncode == -signal.SIGKILL
    return told


def run(folder: Path, out: str, *options: str) -> tuple[int, str]:
    command = [*COMMAND, out, *options]
    done = subprocess.run(
        command, cwd=folder, env=environment(), capture_output=True, check=False, text=True, timeout=90
    )
    return done.returncode, done.stderr + done.stdout


def test_the_guides_batch_continues_after_kill_9_and_ends_as_if_undisturbed(tmp_path: Path) -> None:
    folder = prepared(tmp_path)
    told = killed_on_its_way(folder)
    assert not (folder / "many.jsonl").exists(), told
    status, said = run(folder, "many.jsonl")
    assert status == 0, said
    assert "resuming batch_" in said
    assert " finished earlier\n" in said
    status, said = run(folder, "undisturbed.jsonl", "--ledger", "sqlite:///other.db")
    assert status == 0, said
    assert (folder / "many.jsonl").read_bytes() == (folder / "undisturbed.jsonl").read_bytes()
    assert len((folder / "many.jsonl").read_text(encoding="utf-8").splitlines()) == ROWS
