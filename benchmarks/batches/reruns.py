"""Measure the CPU time that the index of answers costs and saves: ``python -m benchmarks.batches.reruns``.

Each figure is the user and system time of one whole ``wsaios batch run`` on SQLite, against a local server.
"""

import argparse
import statistics
import sys
import tempfile
from pathlib import Path
from typing import Final

from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.processes import Job
from benchmarks.harness.targets import at_most, show_ratio
from benchmarks.measures.prompts import run_client

_LATENCY_MS: Final = 20
_SMALL_RUNS: Final = 3


def cpu_s(url: str, folder: Path, rows: int, python: str = sys.executable, first: int = 0) -> float:
    """Return the CPU time of a run of the rows from `first` on, with the ledger in `folder`."""
    folder.mkdir(exist_ok=True)
    size: dict[str, int | str] = {"client": "wsaios", "running": 500, "python": python, "first": first}
    _, usage = run_client(Job("prompts", str(folder), size, ""), url, rows)
    return usage.ru_utime + usage.ru_stime


def main() -> None:
    """Print the ratios."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=100_000)
    parser.add_argument("--baseline", help="the Python of an environment with another release, to compare a first run")
    options = parser.parse_args()
    rows = options.rows
    with tempfile.TemporaryDirectory() as name, chat_server(_LATENCY_MS) as url:
        root = Path(name)
        first_s = cpu_s(url, root / "full", rows)
        if options.baseline:
            show_ratio("a first run ÷ the baseline's", first_s, cpu_s(url, root / "baseline", rows, options.baseline))
        show_ratio(f"{rows:,} rows ÷ {rows // 10:,}", first_s, cpu_s(url, root / "tenth", rows // 10), at_most(12))
        show_ratio(
            "the same rows with one added ÷ the first run", cpu_s(url, root / "full", rows + 1), first_s, at_most(0.3)
        )
        in_full, in_empty = [], []
        for run in range(_SMALL_RUNS):
            (root / "full" / "answers.jsonl").unlink()
            in_full.append(cpu_s(url, root / "full", 10, first=2 * rows + 10 * run))
            in_empty.append(cpu_s(url, root / f"empty{run}", 10))
        show_ratio(
            "ten new rows in that ledger ÷ in an empty one",
            statistics.median(in_full),
            statistics.median(in_empty),
            at_most(1.2),
        )


if __name__ == "__main__":
    main()
