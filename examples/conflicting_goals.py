"""Throughput against latency: two goals share one slot, and one weight decides how they divide it.

python examples/conflicting_goals.py [--weights 0.25 1 4] [--cycles 100]
"""

import argparse
import asyncio
import tempfile
import time
from itertools import pairwise

from wsaios import Scheduler

CALL_S, ROW_S = 0.02, 0.0002


class Device:
    """Stands in for one GPU, where a call takes 20 ms plus 0.2 ms per row."""

    def __init__(self) -> None:
        self.rows = 0
        self.answered = [time.perf_counter()]

    async def process_backlog(self, batch_size: int) -> int:
        """Process rows of an endless backlog, and return how many."""
        await asyncio.sleep(CALL_S + ROW_S * batch_size)
        self.rows += batch_size
        return batch_size

    async def answer_users(self) -> float:
        """Answer everyone who is waiting, and return the seconds since the previous answers."""
        await asyncio.sleep(CALL_S)
        self.answered.append(time.perf_counter())
        return self.answered[-1] - self.answered[-2]

    def latency_s(self, end: float) -> float:
        """Return the mean latency of users who arrive evenly until `end`: the wait for the next call, and that call."""
        gaps = [later - earlier for earlier, later in pairwise([*self.answered, end])]
        return sum(gap * gap / 2 for gap in gaps) / sum(gaps) + CALL_S


async def pursue(weight: float, cycles: int, ledger: str) -> tuple[object, ...]:
    """Pursue both goals for `cycles` cycles in all, and return a row of the table."""
    async with Scheduler(ledger, lanes={"gpu": 1}) as scheduler:
        device, goals = Device(), scheduler.goals
        scheduler.add_handler("process_backlog", device.process_backlog, lane="gpu")
        scheduler.add_handler("answer_users", device.answer_users, lane="gpu")
        common = {"cadence_s": 0.001, "sampler": "bandit", "cumulative": False}
        throughput = goals.add(
            "Process the backlog quickly",
            metric="double(result) / usage.seconds",
            strategies=[{"actions": ["process_backlog"], "params": {"batch_size": [16, 64, 256]}}],
            **common,
        )
        latency = goals.add(
            "Answer users soon",
            metric="result",
            direction="down",
            weight=weight,
            strategies=[{"actions": ["answer_users"]}],
            **common,
        )
        while sum(goal["cycles"] for goal in goals.all()) < cycles:
            await asyncio.sleep(0.02)
        now, bulk, users = time.perf_counter(), goals.get(throughput), goals.get(latency)
    share = users["spent"]["seconds"] / (users["spent"]["seconds"] + bulk["spent"]["seconds"])
    rate, batch_size = device.rows / (now - device.answered[0]), bulk["best"]["params"]["batch_size"]
    return weight, f"{share:.0%}", f"{device.latency_s(now) * 1000:.0f} ms", f"{rate:.0f}", batch_size


async def main(weights: list[float], cycles: int) -> None:
    """Print one row for each weight of the latency goal. The throughput goal keeps the weight 1."""
    row = "{:>14}{:>19}{:>14}{:>9}{:>20}".format
    print(row("latency weight", "its share of time", "mean latency", "rows/s", "learned batch size"))
    for weight in weights:
        with tempfile.TemporaryDirectory() as folder:
            print(row(*await pursue(weight, cycles, f"sqlite:///{folder}/ledger.db")))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--weights", type=float, nargs="+", default=[0.25, 1, 4], help="of the latency goal")
    parser.add_argument("--cycles", type=int, default=100, help="cycles to run for each weight")
    given = parser.parse_args()
    asyncio.run(main(given.weights, max(given.cycles, 2)))
