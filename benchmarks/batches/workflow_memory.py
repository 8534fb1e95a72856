"""The peak memory and CPU time of the workflow report.yaml, relative to another checkout that runs at the same time.

Run it with ``python -m benchmarks.batches.workflow_memory OTHER/src``.
"""

import os
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.targets import at_most, show_ratio

ROOT: Final = Path(__file__).parents[2]
RUN: Final = ("-m", "wsaios", "workflow", "run", "report.yaml", "--input-file", "reviews=in.csv", "--out", "out.csv")
LIST: Final = ("-m", "wsaios", "workflow", "list")
MANY_RUNS: Final = """
import asyncio
from wsaios import Scheduler, Workflow

async def echo(value):
    return value

async def main():
    flow = Workflow("small", input={"value": {}}, output="${steps.echo.result}")
    flow.step("echo", handler="echo", args={"value": "${input.value}"})
    plan = flow.check()
    async with Scheduler("sqlite:///many.db") as scheduler:
        scheduler.add_handler("echo", echo)

        async def caller():
            for value in range(100):
                await (await scheduler.run_workflow(plan, input={"value": value})).result()

        await asyncio.gather(*(caller() for _ in range(50)))

asyncio.run(main())
"""


class Usage(NamedTuple):
    """What one process has used."""

    cpu_s: float
    peak_mib: float


def measure(url: str, source: Path) -> dict[str, Usage]:
    """Run each command on the package in the folder `source`."""
    variables = os.environ | {"PYTHONPATH": str(source), "OPENAI_BASE_URL": url, "OPENAI_API_KEY": "none"}
    definition = Path(__file__).with_name("report.yaml").read_text("utf-8")

    def usage_of(*words: str) -> Usage:
        quiet = subprocess.DEVNULL
        with subprocess.Popen([sys.executable, *words], cwd=folder, env=variables, stdout=quiet) as process:
            _, status, usage = os.wait4(process.pid, 0)
        if status:
            raise subprocess.CalledProcessError(os.waitstatus_to_exitcode(status), words)
        return Usage(usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1024)

    usages = {}
    for rows, repeats in ((4, 6), (20_000, 1)):
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "report.yaml").write_text(definition)
            Path(folder, "in.csv").write_text("review\n" + "".join(f"{row:.<300}\n" for row in range(rows)))
            usages[f"run, {rows:,} rows"] = min(usage_of(*RUN) for _ in range(repeats))
            usages[f"list, {rows:,} rows"] = usage_of(*LIST)
    with tempfile.TemporaryDirectory() as folder:
        usages["5,000 runs of one step"] = usage_of("-c", MANY_RUNS)
    return usages


def main(other: str) -> None:
    """Print each measurement of both checkouts, and their ratio."""
    with chat_server(0) as url, ThreadPoolExecutor() as pool:
        ours, theirs = pool.map(partial(measure, url), (ROOT / "src", Path(other).absolute()))
    for name, usage in ours.items():
        for unit, value, other_value in zip(Usage._fields, usage, theirs[name], strict=True):
            print(f"{name}, {unit}: {value:.2f} / {other_value:.2f} = {value / other_value:.2f}")
    large, small = ours["list, 20,000 rows"], ours["list, 4 rows"]
    show_ratio("peak MiB of the list, 20,000 rows ÷ 4", large.peak_mib, small.peak_mib, at_most(1.05))


if __name__ == "__main__":
    main(*sys.argv[1:])
