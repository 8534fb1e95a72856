"""Run WSAIOS and its peers in interleaved rounds and write the JSON, Markdown and SVG reports."""

import subprocess
import sys
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec

from benchmarks.comparison.bar_chart import render_svg
from benchmarks.comparison.report import page
from benchmarks.comparison.results import Row, compare
from benchmarks.comparison.runner import Outcome, install_peers, run
from benchmarks.comparison.systems import System
from benchmarks.harness.machine import ROOT, Machine, machine
from benchmarks.harness.processes import BenchmarkFailed
from benchmarks.harness.servers import Servers

TIMEOUT_S: Final = 180.0
LEGEND: Final = "blue: WSAIOS; dark grey: survives a power cut; light grey: may not"


class Report(msgspec.Struct):
    """The full result of one comparison, as written to JSON."""

    machine: Machine
    began: str
    rows: list[Row]
    outcomes: dict[str, list[Outcome]]
    failed: dict[str, str]


def measure(systems: list[System], runs: int, folder: Path, results: Path) -> int:
    """Measure every system `runs` times, with stores in `folder`. Return 1 if any system failed, else 0."""
    began, host = datetime.now(UTC), machine(folder)
    failed = _prepare(systems)
    with Servers() as servers:
        outcomes = _rounds(systems, runs, folder, servers, failed)
    rows = compare(systems, outcomes, failed)
    stem = results / f"{began:%Y%m%dT%H%M%SZ}-peers"
    text = page(rows, host, f"{began:%Y-%m-%d %H:%M} UTC", runs)
    print(f"\n{text}")
    report = Report(host, began.isoformat(), rows, outcomes, failed)
    stem.with_suffix(".json").write_bytes(msgspec.json.format(msgspec.json.encode(report), indent=1))
    stem.with_suffix(".md").write_text(text, encoding="utf-8")
    footnote = f"{host.processor}, {host.cores} cores; {LEGEND}"
    stem.with_suffix(".svg").write_text(render_svg(rows, footnote), encoding="utf-8")
    print(f"{stem}.json, .md, .svg")
    return 1 if failed else 0


def _rounds(
    systems: list[System], runs: int, folder: Path, servers: Servers, failed: dict[str, str]
) -> dict[str, list[Outcome]]:
    """Run every system once per round, so that changes in machine speed affect all systems equally."""
    outcomes: dict[str, list[Outcome]] = {}
    for number in range(runs):
        for system in systems:
            if system.name in failed:
                continue
            begun = time.monotonic()
            try:
                with tempfile.TemporaryDirectory(prefix="run-", dir=folder, ignore_cleanup_errors=True) as run_folder:
                    outcome = run(system, Path(run_folder), servers, timeout_s=TIMEOUT_S)
            except BenchmarkFailed as error:
                failed[system.name] = str(error)
                _log(f"{system.name} could not be measured: {str(error).splitlines()[-1]}")
                continue
            outcomes.setdefault(system.name, []).append(outcome)
            rate, background = outcome.sample.values["per_s"][0], outcome.sample.background_cores
            noise = "" if background is None else f", background load {background:.2f} cores"
            took = time.monotonic() - begun
            _log(f"{number + 1}/{runs} {system.name}: {rate:,.0f} tasks/s ({took:.0f} s{noise})")
    return outcomes


def _prepare(systems: list[System]) -> dict[str, str]:
    """Install the servers and peers where permitted. Return a reason for each system that cannot run."""
    packages = {"redis": "redis-server", "postgres": "postgresql"}
    needed = [package for server, package in packages.items() if any(system.server == server for system in systems)]
    subprocess.run([str(ROOT / "tools" / "apt_install.sh"), *needed], stdout=sys.stderr, check=False)
    peers = [system.name for system in systems if not system.ours]
    if not peers:
        return {}
    try:
        install_peers()
    except BenchmarkFailed as error:
        return dict.fromkeys(peers, str(error))
    return {}


def _log(line: str) -> None:
    print(f"  {line}", file=sys.stderr, flush=True)
