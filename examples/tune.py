"""Tune the scheduler for a generated load: short chats that queue behind long reports and bursts of embeddings.

python examples/tune.py [OPTIONS OF wsaios tune]
"""

import random
import subprocess
import sys
import tempfile
from pathlib import Path

# handler: (share of the arrivals, requests per arrival, mean service time in seconds, priority)
LOAD = {"chat": (0.7, 1, 0.4, 20), "report": (0.15, 1, 6.0, 0), "embed": (0.15, 8, 0.3, 0)}
OPTIONS = ("--policy", "fcfs", "--slots", "4", "--max-batch-size", "embed=8", "--minimize", "slowdown")


def write_trace(path: Path, arrivals: int = 400, seed: int = 1) -> None:
    """Write a trace with 2.2 arrivals a second, which keep four slots about 85 % busy."""
    rng, now_s, lines = random.Random(seed), 0.0, ["arrival,service,handler,class,priority"]
    for handler in rng.choices(list(LOAD), [share for share, *_ in LOAD.values()], k=arrivals):
        _, requests, service_s, priority = LOAD[handler]
        now_s += rng.expovariate(2.2)
        for _ in range(requests):
            lines.append(f"{now_s:.3f},{service_s * rng.uniform(0.5, 1.5):.3f},{handler},{handler},{priority}")
    path.write_text("\n".join(lines) + "\n", encoding="utf-8")


def main() -> int:
    """Write the trace to a temporary folder and run ``wsaios tune`` on it."""
    arguments = ["wsaios", "tune", "trace.csv", *OPTIONS, *sys.argv[1:]]
    print("$", *arguments, flush=True)
    with tempfile.TemporaryDirectory() as folder:
        write_trace(Path(folder, "trace.csv"))
        return subprocess.run([sys.executable, "-m", *arguments], cwd=folder, check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
