"""Measure the rows per second of ``wsaios batch run`` on a CSV file with a no-op handler, including start-up."""

import subprocess
import sys
import time
from pathlib import Path
from typing import Final

from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job

_HANDLERS: Final = """
async def coroutine(text: str) -> str:
    return text


def thread(text: str) -> str:
    return text
"""


def measure(job: Job) -> Values:
    """Run `n` rows through the given kind of `handler` and check the number of results."""
    folder, n = Path(job.folder), job.number("n")
    (folder / "work.py").write_text(_HANDLERS, encoding="utf-8")
    with (folder / "rows.csv").open("w", encoding="utf-8") as file:
        file.write("text\n")
        file.writelines(f"row {number}\n" for number in range(n))
    command = [sys.executable, "-m", "wsaios", "batch", "run", "rows.csv", "--handler", f"work:{job.string('handler')}"]
    command += ["--map", "text=text", "--out", "results.jsonl", "--ledger", job.ledger(), "--quiet"]
    begun = time.perf_counter()
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    wall_s = time.perf_counter() - begun
    if done.returncode:
        raise AssertionError(
            f"wsaios batch run exited with status {done.returncode}: {(done.stdout + done.stderr)[-1000:]}"
        )
    with (folder / "results.jsonl").open("rb") as file:
        found = sum(1 for _ in file)
    if found != n:
        raise AssertionError(f"expected {n} results, got {found}")
    return {"per_s": [n / wall_s]}
