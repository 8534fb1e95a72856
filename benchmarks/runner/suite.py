"""Run the selected benchmarks in interleaved rounds and print the report."""

import argparse
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec

from benchmarks.catalogue.all_measures import catalogue, select
from benchmarks.catalogue.database_measures import LAST_RELEASE
from benchmarks.catalogue.label_measures import label_measures
from benchmarks.comparison.rounds import measure as measure_peers
from benchmarks.comparison.systems import System, chosen, systems
from benchmarks.harness.figures import Measure, Sample, Summary, summarize
from benchmarks.harness.machine import ROOT, Machine, machine
from benchmarks.harness.processes import BenchmarkFailed, Job, run_in_subprocess
from benchmarks.harness.servers import Servers
from benchmarks.runner.designs import designs_section
from benchmarks.runner.report import page, print_machine
from wsaios.inference.weights import CLASSIFIER, MULTILINGUAL_CLASSIFIER

RESULTS: Final = ROOT / "benchmarks" / "results"
TIMEOUT_S: Final = 600.0
QUICK_TIMEOUT_S: Final = 120.0
LONG_TIMEOUT_S: Final = 7_200.0


class Report(msgspec.Struct):
    """The full result of the measures, as written to JSON."""

    machine: Machine
    began: str
    quick: bool
    summaries: list[Summary]
    samples: dict[str, list[Sample]]
    failed: dict[str, str]


def main() -> int:
    """Run the benchmarks. Return 1 if any failed, 2 if none matched, and otherwise 0."""
    options = _arguments()
    # Exit normally on SIGTERM, so that the large temporary ledgers are removed.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    rows = chosen(systems(quick=options.quick), options.only)
    headline_tests = options.headline_tests and str(Path(options.headline_tests).resolve())
    known = catalogue(options.rows, quick=options.quick, headline_tests=headline_tests, earlier=options.earlier)
    known += label_measures(options.label_table, options.label_model, quick=options.quick)
    measures = select(known, options.only, rows)
    if options.list or not (measures or rows):
        print("\n".join([*(measure.name for measure in catalogue()), *(system.name for system in systems())]))
        return 0 if options.list else 2
    RESULTS.mkdir(parents=True, exist_ok=True)
    failed = _compare_peers(rows, options) if rows else 0
    return max(failed, _run_measures(measures, options)) if measures else failed


def _compare_peers(rows: list[System], options: argparse.Namespace) -> int:
    with tempfile.TemporaryDirectory(prefix="work-", dir=options.folder or RESULTS) as folder:
        return measure_peers(rows, options.runs, Path(folder), RESULTS)


def _run_measures(measures: list[Measure], options: argparse.Namespace) -> int:
    with tempfile.TemporaryDirectory(prefix="work-", dir=options.folder or RESULTS) as folder, Servers() as servers:
        began, host = datetime.now(UTC), machine(Path(folder))
        print_machine(host)
        samples, failed = _rounds(measures, options, Path(folder), servers)
    report = Report(host, began.isoformat(), options.quick, summarize(measures, samples), samples, failed)
    text = page(report.summaries, host, options.runs)
    if "designs" in options.only:
        text += f"\n{designs_section(report.summaries)}"
    print(f"\n{text}")
    for name, reason in failed.items():
        print(f"{name} could not be measured: {reason}\n", file=sys.stderr)
    stem = RESULTS / f"{began:%Y%m%dT%H%M%SZ}-measures"
    stem.with_suffix(".json").write_bytes(msgspec.json.format(msgspec.json.encode(report), indent=1))
    stem.with_suffix(".md").write_text(text, encoding="utf-8")
    print(f"{stem}.json, .md" + ("  (--quick: do not quote these figures)" if options.quick else ""))
    return 1 if failed else 0


def _rounds(
    measures: list[Measure], options: argparse.Namespace, folder: Path, servers: Servers
) -> tuple[dict[str, list[Sample]], dict[str, str]]:
    """Run every measure once per round, so that changes in machine speed affect all measures equally."""
    samples: dict[str, list[Sample]] = {}
    failed: dict[str, str] = {}
    for number in range(options.runs):
        for measure in measures:
            if measure.name in failed or (measure.repeats_itself and number):
                continue
            begun = time.monotonic()
            try:
                sample = _once(measure, options, folder, servers)
            except BenchmarkFailed as error:
                failed[measure.name] = str(error)
                print(f"  {measure.name}: {str(error).splitlines()[-1]}", file=sys.stderr, flush=True)
                continue
            samples.setdefault(measure.name, []).append(sample)
            head = measure.figures[0]
            shown = ", ".join(f"{value:,.6g}" for value in sample.values.get(head.key, ()))
            run = "all" if measure.repeats_itself else f"{number + 1}/{options.runs}"
            took = time.monotonic() - begun
            print(f"  {run} {measure.name}: {shown} {head.unit} ({took:.0f} s)", file=sys.stderr, flush=True)
    return samples, failed


def _once(measure: Measure, options: argparse.Namespace, folder: Path, servers: Servers) -> Sample:
    timeout_s = QUICK_TIMEOUT_S if options.quick else LONG_TIMEOUT_S if measure.repeats_itself else TIMEOUT_S
    with _run_folder(folder) as run_folder:
        job = Job(
            measure.module,
            str(run_folder),
            measure.size,
            str(folder / "result.json"),
            options.runs,
            probe_disk=measure.durable,
        )
        if measure.postgres:
            store = servers.postgres()
            job.url, job.sync_folder = store.url, str(store.folder)
            job.server_pid = store.pid
        return run_in_subprocess(job, timeout_s=timeout_s)


@contextmanager
def _run_folder(folder: Path) -> Iterator[Path]:
    """Create a directory for one run and remove it on exit."""
    run_folder = Path(tempfile.mkdtemp(prefix="run-", dir=folder))
    try:
        yield run_folder
    finally:
        shutil.rmtree(run_folder, ignore_errors=True)


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="benchmarks/run.py", description="Measure WSAIOS against peers and baselines from the same run."
    )
    parser.add_argument(
        "--only",
        action="append",
        default=[],
        metavar="NAME",
        help="names or name prefixes of measures and systems; comma-separated, repeatable. Groups: peers (the "
        "comparison), measures (everything else), headline (the measures on the performance page), designs (the "
        "comparisons of the four designs), wsaios (no peers)",
    )
    parser.add_argument("--quick", action="store_true", help="smoke test with small sizes; do not quote its figures")
    parser.add_argument("--runs", type=int, default=3, help="runs of every measure (3)")
    parser.add_argument("--rows", type=int, help="tasks in the `waiting` measure; `blocked` uses a tenth (10,000,000)")
    parser.add_argument(
        "--headline-tests", default="", help="CSV of test, views and clicks for `real_scores` (generated rates)"
    )
    parser.add_argument(
        "--label-table",
        action="append",
        default=[],
        type=lambda name: str(Path(name).resolve()),
        metavar="FILE",
        help="CSV with the columns text and label, for the `labels` measures; repeatable",
    )
    parser.add_argument(
        "--label-model", default=CLASSIFIER, choices=(CLASSIFIER, MULTILINGUAL_CLASSIFIER), help="the model for those"
    )
    parser.add_argument(
        "--earlier",
        default=LAST_RELEASE,
        metavar="COMMIT",
        help="the commit, or the folder of a checkout, that some measures compare with (the last release)",
    )
    parser.add_argument("--folder", help="directory for the temporary ledgers (benchmarks/results)")
    parser.add_argument("--list", action="store_true", help="list the measures and systems, then exit")
    options = parser.parse_args()
    options.only = [word for words in options.only for word in words.split(",") if word]
    if options.runs < 1 or (options.rows is not None and options.rows < 1):
        parser.error("--runs and --rows must be 1 or more")
    if options.headline_tests and not Path(options.headline_tests).is_file():
        parser.error(f"--headline-tests: {options.headline_tests} is not a file")
    for table in options.label_table:
        if not Path(table).is_file():
            parser.error(f"--label-table: {table} is not a file")
    if not options.label_table and any(word.partition(".")[0] == "labels" for word in options.only):
        parser.error("the `labels` measures need --label-table, or LABEL_TABLES with make")
    return options


if __name__ == "__main__":
    sys.exit(main())
