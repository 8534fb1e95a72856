"""The CPU time of a table of feedback with 1,000 and with 10,000 rows, each for a goal with that many cycles.

Run it with ``python -m benchmarks.scheduling.goal_feedback``. The time covers reading the table, scoring and storing,
but not the imports. Most of the run goes to making the cycles.
"""

import asyncio
import tempfile
import time
from pathlib import Path
from random import Random

from benchmarks.harness.targets import at_most, show_ratio
from wsaios import Client, Context, Scheduler
from wsaios.cli.goal.feedback import send_table
from wsaios.tables.options import DETECT


async def run_cycles(url: str, count: int) -> list[str]:
    """Run a goal until it has `count` cycles, and return the ids of their tasks."""
    scheduler = Scheduler(url)
    ids = []

    @scheduler.handler()
    async def publish(context: Context, length: float) -> float:
        ids.append(context.task_id)
        context.used(cost=1)
        return length

    goal = scheduler.goals.add(
        "Rank",
        metric="feedback.rank + result",
        feedback=True,
        strategies=[{"actions": ["publish"], "params": {"length": {"low": 0.0, "high": 1.0}}}],
        sampler="random",
        cadence_s=1e-6,
        budget={"cost": count},
    )
    async with scheduler:
        while scheduler.goals.get(goal)["state"] == "active":  # noqa: ASYNC110  # no signal
            await asyncio.sleep(0.1)
    return ids


def cpu_s(rows: int) -> float:
    """Return the CPU time that this many rows take in random order, on a SQLite ledger without a scheduler."""
    rng = Random(rows)
    with tempfile.TemporaryDirectory() as folder:
        url = f"sqlite:///{folder}/goals.db"
        ids = asyncio.run(run_cycles(url, rows))
        rng.shuffle(ids)
        path = Path(folder, "ranks.csv")
        path.write_text("task_id,rank\n" + "".join(f"{task_id},{rng.randint(1, 50)}\n" for task_id in ids))
        with Client(url) as client:
            began_s = time.process_time()
            summary = send_table(client, path, DETECT)
            used_s = time.process_time() - began_s
            (goal,) = client.goals.all()
    if summary.recorded != rows or goal["awaiting_feedback"]:
        raise AssertionError("some cycles have no score")
    return used_s


def main() -> None:
    """Print both times and their ratio."""
    cpu_s(10)  # finishes the imports
    small_s = cpu_s(1000)
    large_s = cpu_s(10_000)
    show_ratio("CPU seconds, 10,000 rows ÷ 1,000", large_s, small_s, at_most(12))


if __name__ == "__main__":
    main()
