"""Measure the total run time of ``wsaios simulate`` on a synthetic trace, including input and statistics."""

import json
import subprocess
import sys
import time
from pathlib import Path
from random import Random

from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job


def measure(job: Job) -> Values:
    """Simulate `n` requests of two priorities on 16 slots, with exponential gaps (1 ms) and service times (15 ms)."""
    trace, n, rng, at_s = Path(job.folder) / "trace.csv", job.number("n"), Random(1), 0.0
    with trace.open("w", encoding="utf-8") as file:
        file.write("arrival,service,priority\n")
        for _ in range(n):
            at_s += rng.expovariate(1000)
            file.write(f"{at_s:.6f},{rng.expovariate(1 / 0.015):.6f},{rng.choice((0, 10))}\n")
    command = [sys.executable, "-m", "wsaios", "simulate", trace, "--policy", "priority", "--slots", "16", "--json"]
    begun = time.perf_counter()
    done = subprocess.run([str(each) for each in command], capture_output=True, check=True)
    wall_s = time.perf_counter() - begun
    ended = json.loads(done.stdout)["policies"][0]["classes"][0]["count"]
    if ended != n:
        raise AssertionError(f"{ended} of {n} requests finished")
    return {"s": [wall_s]}
