"""The CPU time of a function on each row of a table, beside pandas, for this checkout and the last release.

Run it with ``python -m benchmarks.batches.beside_pandas``. Each figure is that of one whole process.
"""

import argparse
import random
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import pandas as pd

from benchmarks.catalogue.database_measures import LAST_RELEASE
from benchmarks.harness.cpu_time import descendants_cpu_s
from benchmarks.harness.processes import BenchmarkFailed
from benchmarks.harness.sources import launcher_of
from benchmarks.harness.targets import at_most

_TARGETS: Final = {"csv": at_most(3.7), "parquet": at_most(5)}
_FORMATS: Final = ("csv", "parquet")
_WORDS: Final = ("parcel", "late", "refund", "broken", "thanks", "invoice", "login", "password", "café", "größe")
_FUNCTION: Final = "async def size(text: str) -> int:\n    return len(text)\n"
_BASELINE: Final = """
import pandas
table = pandas.read_{format}("../in.{format}")
table["result"] = table["text"].map(len)
table.to_{format}("out.{format}")
"""


def make_table(rows: int) -> pd.DataFrame:
    """Return a seeded table whose texts have 25 words."""
    dice = random.Random(1)
    return pd.DataFrame(
        {
            "id": range(rows),
            "text": [" ".join(dice.choices(_WORDS, k=25)) for _ in range(rows)],
            "amount": [dice.uniform(0, 100) for _ in range(rows)],
            "topic": dice.choices(_WORDS, k=rows),
        }
    )


def cpu_s_of(command: Sequence[str], parent: Path, file_format: str, expected: list[int]) -> float:
    """Run a command in a new folder below `parent`, check its results, and return its CPU time."""
    with tempfile.TemporaryDirectory(dir=parent) as folder:
        Path(folder, "job.py").write_text(_FUNCTION, encoding="utf-8")
        before_s = descendants_cpu_s()
        subprocess.run(command, cwd=folder, capture_output=True, check=True)
        used_s = descendants_cpu_s() - before_s
        output = getattr(pd, f"read_{file_format}")(Path(folder, f"out.{file_format}"))
    if list(output["result"]) != expected:
        raise BenchmarkFailed(f"{' '.join(command)} has written wrong results.")
    return used_s


def measure(table: pd.DataFrame, file_format: str, versions: Sequence[str], rounds: int) -> dict[str, list[float]]:
    """Return each version's ratios to pandas, one for each round."""
    expected = list(table["text"].map(len))
    baseline = (sys.executable, "-c", _BASELINE.format(format=file_format))
    batch_run = ("wsaios", "batch", "run", f"../in.{file_format}", "--handler", "job:size", "--keep-columns")
    ratios: dict[str, list[float]] = {version: [] for version in versions}
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        getattr(table, f"to_{file_format}")(folder / f"in.{file_format}", index=False)
        commands = {
            version: (*launcher_of(version, folder), *batch_run, "--out", f"out.{file_format}") for version in versions
        }
        # The first run compiles the modules.
        for command in (baseline, *commands.values()):
            cpu_s_of(command, folder, file_format, expected)
        for _ in range(rounds):
            for version, command in commands.items():
                baseline_s = cpu_s_of(baseline, folder, file_format, expected)
                ratios[version].append(cpu_s_of(command, folder, file_format, expected) / baseline_s)
    return ratios


def main(arguments: Sequence[str] | None = None) -> None:
    """Print the median ratio and its range for each format and version."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=50_000)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--earlier", default=LAST_RELEASE, help="a commit, or the folder of a checkout")
    options = parser.parse_args(arguments)
    table = make_table(options.rows)
    for file_format in _FORMATS:
        for version, ratios in measure(table, file_format, (".", options.earlier), options.rounds).items():
            spread = f"{min(ratios):.1f} to {max(ratios):.1f}"
            ratio = statistics.median(ratios)
            verdict = _TARGETS[file_format].verdict(ratio)
            print(f"{file_format}, {version} ÷ pandas: {ratio:.1f} ({spread}); {verdict}", flush=True)


if __name__ == "__main__":
    main()
