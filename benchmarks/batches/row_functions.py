"""Measure an agent on each row of a file, beside a bare asyncio loop on the same client and a DBOS queue.

Run it with ``python -m benchmarks.batches.row_functions``. For each row of 2 KB, the agent makes two requests and calls
one tool. Each figure is that of one whole process, on SQLite, without the mock model.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.comparison.runner import PEERS, install_peers
from benchmarks.harness.chat_server import ANSWER, chat_server
from benchmarks.harness.processes import BenchmarkFailed
from benchmarks.harness.targets import at_least, at_most, show
from wsaios import Client

ROOT: Final = Path(__file__).parents[2]
_AT_ONCE: Final = 32
_PEER_TARGETS: Final = {"asyncio": at_most(2), "DBOS": at_most(0.33)}
_LATENCY_MS: Final = 20
_ROW_BYTES: Final = 2000
_FIVE_CALLS_COST: Final = 5 * 21 / 1000
"""The mock reports 21 tokens for each call."""
_CONFIG: Final = f'[models.agent]\nmodel = "agent"\nrunning = {_AT_ONCE}\nprice = {{ input = 1000, output = 1000 }}\n'
_BATCH_RUN: Final = (sys.executable, "-m", "wsaios", "batch", "run", "in.jsonl", "--out", "out.jsonl", "--handler")
_PEER_ARGUMENTS: Final = ("in.jsonl", "out.jsonl", str(_AT_ONCE))
_COMMANDS: Final = {
    "WSAIOS": (*_BATCH_RUN, "benchmarks.workloads.row_functions:agent"),
    "asyncio": (sys.executable, "-m", "benchmarks.peers.row_agent", *_PEER_ARGUMENTS),
    "DBOS": (str(PEERS / "bin" / "python"), "-m", "benchmarks.peers.dbos_rows", *_PEER_ARGUMENTS),
}


class Usage(NamedTuple):
    """What one process has used."""

    cpu_s: float
    peak_mib: float


@contextmanager
def job_folder(rows: int) -> Iterator[Path]:
    """Yield a temporary folder with the input file and the configuration."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "wsaios.toml").write_text(_CONFIG, encoding="utf-8")
        with (folder / "in.jsonl").open("w", encoding="utf-8") as file:
            for row in range(rows):
                print(json.dumps({"text": f"ticket {row} ".ljust(_ROW_BYTES, "x")}), file=file)
        yield folder


def run(command: Sequence[str], folder: Path, url: str) -> Usage:
    """Run a command to its end. What it prints goes to the file ``log``."""
    path = os.pathsep.join([*filter(None, [os.environ.get("PYTHONPATH")]), str(ROOT)])
    variables = os.environ | {"PYTHONPATH": path, "OPENAI_BASE_URL": url, "OPENAI_API_KEY": "none"}
    with (
        (folder / "log").open("wb") as log,
        subprocess.Popen(command, cwd=folder, env=variables, stdout=log, stderr=log) as process,
    ):
        _, _, usage = os.wait4(process.pid, 0)
    return Usage(usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)


def measure(program: str, rows: int, url: str) -> Usage:
    """Run one program, check its results, and print its figures."""
    with job_folder(rows) as folder:
        usage = run(_COMMANDS[program], folder, url)
        output = folder / "out.jsonl"
        lines = output.read_text(encoding="utf-8").splitlines() if output.exists() else []
        if [json.loads(line)["result"] for line in lines] != [ANSWER] * rows:
            raise BenchmarkFailed(f"{program} has not answered every row:\n{(folder / 'log').read_text()[-2000:]}")
        stored_mib = sum(path.stat().st_size for path in folder.glob("*.db")) / 2**20
    figures = f"{usage.cpu_s:.1f} s of CPU, {usage.peak_mib:.0f} MiB of memory, {stored_mib:.1f} MiB stored"
    print(f"{program}, {rows:,} rows: {figures}", flush=True)
    return usage


def finished_under_cap(worth_rows: int, url: str) -> int:
    """Return how many rows of five calls finish, if the cap would pay for a fifth of all rows."""
    cap = f"{worth_rows * _FIVE_CALLS_COST:.3f}"
    with job_folder(5 * worth_rows) as folder:
        run((*_BATCH_RUN, "benchmarks.workloads.row_functions:five_calls", "--max-cost", cap), folder, url)
        with Client(str(folder / "wsaios.db")) as client:
            (batch,) = client.batches()
    return batch.ended.get("succeeded", 0)


def main(arguments: Sequence[str] | None = None) -> None:
    """Print the figures and their ratios."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, default=2000, help="the size of the comparison with the peers")
    parser.add_argument("--large-rows", type=int, default=20_000, help="the size of a second run; 0 skips it")
    parser.add_argument("--cap-rows", type=int, default=200, help="the rows that the cap would pay for; 0 skips it")
    parser.add_argument("--peers", nargs="*", choices=["asyncio", "DBOS"], default=["asyncio", "DBOS"])
    options = parser.parse_args(arguments)
    if "DBOS" in options.peers:
        install_peers()
    with chat_server(_LATENCY_MS) as url:
        own = measure("WSAIOS", options.rows, url)
        for peer in options.peers:
            show(f"CPU ÷ that of {peer}", own.cpu_s / measure(peer, options.rows, url).cpu_s, _PEER_TARGETS[peer])
        if options.large_rows:
            large = measure("WSAIOS", options.large_rows, url)
            sizes = f"{options.large_rows:,} rows ÷ {options.rows:,}"
            show(f"CPU, {sizes}", large.cpu_s / own.cpu_s, at_most(1.05 * options.large_rows / options.rows))
            show(f"memory, {sizes}", large.peak_mib / own.peak_mib, at_most(1.3))
        if options.cap_rows:
            finished = finished_under_cap(options.cap_rows, url)
            show(f"rows finished under a cap worth {options.cap_rows}", finished, at_least(0.85 * options.cap_rows))


if __name__ == "__main__":
    main()
