"""Measure the dashboard, the lists, `doctor` and pruning on ledgers with many finished tasks.

Usage: ``python -m benchmarks.finished_tasks [--sizes 100000,1000000] [--ledger sqlite|postgres]``, or ``make growth``.
Exits with status 1 if a target is missed at the largest size.
"""

import argparse
import signal
import sys
import tempfile
from collections.abc import Sequence
from statistics import median
from typing import Final

from benchmarks.harness.processes import BenchmarkFailed, Job, run_in_subprocess
from benchmarks.harness.servers import Servers
from benchmarks.harness.targets import at_most
from benchmarks.measures.finished_tasks import CHAT, CHAT_BESIDE_SCAN

LEDGERS: Final = ("sqlite", "postgres")
TIMEOUT_S: Final = 3_600.0
TARGETS: Final = (
    ("GET /tasks?state=failed", "GET /tasks", at_most(3)),
    ("the query of task list --since 1h", "the query of task list", at_most(3)),
    ("wsaios task list --since 1h", "wsaios task list", at_most(3)),
    (CHAT_BESIDE_SCAN, CHAT, at_most(2)),
)
"""A figure, the one that it is compared with, and the target for their ratio.

A command spends most of its time starting, so its query must meet the target too.
"""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the measurement. Return 0 if every target is met, 1 if one is not, and 2 if the measurement failed."""
    options = _options(arguments)
    # Exit normally on SIGTERM, so that the large temporary ledgers are removed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    missed = False
    for ledger in options.ledger or LEDGERS:
        try:
            by_size = {size: _measure(ledger, size, options) for size in options.sizes}
        except BenchmarkFailed as error:
            print(f"the measurement failed: {error}", file=sys.stderr)
            return 2
        largest = by_size[max(by_size)]
        print(f"\n{f'median ms on {ledger}, by finished tasks':<72}" + "".join(f"{size:>12,}" for size in by_size))
        for name in largest:
            print(f"{name:<72}" + "".join(f"{times_ms[name]:>12,.1f}" for times_ms in by_size.values()))
        for name, base, target in TARGETS:
            ratio = largest[name] / largest[base]
            missed |= not target.is_met(ratio)
            print(f"{name}: {ratio:.2f} × {base}; {target.verdict(ratio)}")
    return int(missed)


def _measure(ledger: str, tasks: int, options: argparse.Namespace) -> dict[str, float]:
    with tempfile.TemporaryDirectory(prefix="growth-", dir=options.folder) as folder, Servers() as servers:
        url = servers.postgres().url if ledger == "postgres" else ""
        for stage in ("make", "workload"):
            size = {"stage": stage, "tasks": tasks, "batches": options.batches}
            job = Job("finished_tasks", folder, size, f"{folder}/result.json", options.runs, probe_disk=False, url=url)
            values = run_in_subprocess(job, timeout_s=TIMEOUT_S).values
    return {name: median(times_ms) for name, times_ms in values.items()}


def _sizes(text: str) -> list[int]:
    return [int(word) for word in text.split(",")]


def _options(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m benchmarks.finished_tasks", description=__doc__)
    parser.add_argument("--sizes", type=_sizes, default=[100_000, 1_000_000], help="numbers of finished tasks")
    parser.add_argument("--ledger", choices=LEDGERS, action="append", help="measure only this one (default: both)")
    parser.add_argument("--batches", type=int, default=70, help="kept batches, one a day (70)")
    parser.add_argument("--runs", type=int, default=9, help="runs of each request (9)")
    parser.add_argument("--folder", help="directory for the temporary SQLite ledgers")
    options = parser.parse_args(arguments)
    if options.runs < 1 or not 1 <= options.batches <= min(options.sizes):
        parser.error("--runs and --batches must be at least 1, and each batch needs a task")
    return options


if __name__ == "__main__":
    sys.exit(main())
