"""Measure the CPU time of two rounds of examples with ``--cache``.

Usage: ``python -m benchmarks.batches.kept_vectors FOLDER``.

The folder is ``banking_data`` of github.com/PolyAI-LDN/task-specific-datasets (Casanueva et al., 2020; CC BY 4.0). The
first round has five examples for each label, and the second has 80 more. Each figure is the user and system time of a
whole ``wsaios batch run`` on SQLite. The runs with and without the cache go side by side, so they meet the same load.
"""

import argparse
import csv
import os
import random
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from benchmarks.accuracy.learned_cascade import read_rows
from benchmarks.harness.targets import at_most, show_ratio
from wsaios.inference.weights import MINILM

_EXAMPLES_PER_LABEL: Final = 5
_CORRECTIONS: Final = 80
Row = dict[str, str]


def write_table(path: Path, rows: Sequence[Row]) -> None:
    """Write rows as CSV."""
    with path.open("w", encoding="utf-8", newline="") as file:
        writer = csv.DictWriter(file, ["text", "category"])
        writer.writeheader()
        writer.writerows(rows)


def write_tables(data: Path, folder: Path, count: int) -> None:
    """Write `count` rows with distinct texts, and the examples of each round."""
    questions = list({" ".join(row["text"].split()): row for row in read_rows(data)}.values())
    random.Random(0).shuffle(questions)
    rows = []
    for number in range(count):
        repetition, at = divmod(number, len(questions))
        # The data has only 13,000 questions, and equal texts would be hits in the first round.
        suffix = f" ({repetition})" if repetition else ""
        rows.append(questions[at] | {"text": questions[at]["text"] + suffix})
    by_label = defaultdict[str, list[Row]](list)
    for row in reversed(questions):
        by_label[row["category"]].append(row)
    examples = [row for of_label in by_label.values() for row in of_label[:_EXAMPLES_PER_LABEL]]
    write_table(folder / "rows.csv", rows)
    write_table(folder / "first.csv", examples)
    write_table(folder / "second.csv", [*examples, *rows[:_CORRECTIONS]])


def label(folder: Path, model: str, round_name: str, *, cache: bool) -> tuple[float, list[str]]:
    """Run one round, and return its CPU time and its labels. The runs with the cache share one ledger."""
    side = "cached" if cache else "plain"
    out = folder / f"{side}-{round_name}.csv"
    command = [sys.executable, "-m", "wsaios", "batch", "run", "rows.csv", "--model", model, "--prompt", "{text}"]
    command += ["--examples", f"{round_name}.csv", "--examples-column", "category"]
    command += ["--ledger", f"{side}.db", "--out", out.name, "--quiet", *(["--cache"] if cache else [])]
    process = subprocess.Popen(command, cwd=folder)
    _, status, usage = os.wait4(process.pid, 0)
    process.returncode = os.waitstatus_to_exitcode(status)
    if process.returncode:
        raise AssertionError(f"exit status {process.returncode}")
    with out.open(encoding="utf-8-sig", newline="") as file:
        return usage.ru_utime + usage.ru_stime, [row["result"] for row in csv.DictReader(file)]


def main() -> None:
    """Print the ratios."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("data", type=Path, help="the folder with train.csv and test.csv")
    parser.add_argument("--rows", type=int, default=20_000)
    parser.add_argument("--model", default=MINILM)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, ThreadPoolExecutor() as pool:
        folder = Path(name)
        write_tables(options.data, folder, options.rows)
        for round_name, target in (("first", at_most(1.3)), ("second", at_most(0.2))):
            runs = [pool.submit(label, folder, options.model, round_name, cache=cache) for cache in (True, False)]
            (cached_s, cached_labels), (plain_s, plain_labels) = (run.result() for run in runs)
            if cached_labels != plain_labels:
                raise AssertionError(f"the cache has changed labels of the {round_name} round")
            show_ratio(f"CPU seconds of the {round_name} round, with the cache ÷ without", cached_s, plain_s, target)
        sizes_mb = [(folder / f"{side}.db").stat().st_size / 1e6 for side in ("cached", "plain")]
        print("the ledger, with the cache and without: {:.1f} MB and {:.1f} MB".format(*sizes_mb))


if __name__ == "__main__":
    main()
