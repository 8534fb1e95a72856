"""Fit one line to data that never leaves three sites: ``python examples/edge_and_cloud.py redis://127.0.0.1:6379/0``.

Each site has a worker with the label ``site=NAME`` and its own data file. In each round, a workflow lets every site
improve the current model on its data, and averages the updates in the scheduler (federated averaging). Here all three
workers run on this machine. Needs the `celery` and `workflows` extras, and a Redis or RabbitMQ server.
"""

import asyncio
import csv
import json
import os
import random
import subprocess
import sys
import tempfile
from pathlib import Path

from wsaios import Scheduler

TRAIN = f"{Path(__file__).stem}:train"
SITES = {"north": (-1.5, 0.0, 200), "south": (-0.5, 0.5, 50), "west": (0.0, 1.5, 100)}
"""The range of x that each site has observed, and its number of rows. All follow y = 3x + 1, with noise."""
ROUNDS = 10
WORKFLOW = {
    "name": "federated-round",
    "input": {"model": {"type": "array"}},
    "steps": [
        *(
            {"id": site, "handler": TRAIN, "args": {"model": "${input.model}"}, "resources": {f"site={site}": 1}}
            for site in SITES
        ),
        {
            "id": "average",
            "handler": "average",
            "args": {"updates": [f"${{steps.{site}.result}}" for site in SITES]},
            "depends_on": list(SITES),
        },
    ],
    "output": "${steps.average.result}",
}


def train(model: list[float]) -> dict:
    """Take ten gradient steps on the data in this worker's folder. Runs at a site."""
    with Path("data.csv").open(newline="") as file:
        points = [(float(x), float(y)) for x, y in csv.reader(file)]
    slope, intercept = model
    for _ in range(10):
        errors = [(slope * x + intercept - y, x) for x, y in points]
        slope -= 0.2 * sum(error * x for error, x in errors) / len(points)
        intercept -= 0.2 * sum(error for error, _ in errors) / len(points)
    return {"model": [slope, intercept], "rows": len(points)}


async def average(updates: list[dict]) -> dict:
    """Weight each site's model by its rows. Runs in the scheduler."""
    rows = sum(update["rows"] for update in updates)
    model = [sum(update["model"][i] * update["rows"] for update in updates) / rows for i in range(2)]
    return {"model": model, "rows": [update["rows"] for update in updates]}


def start_site(site: str, config: Path) -> subprocess.Popen:
    """Write a site's data, and start its worker beside it."""
    folder, noise = config.parent / site, random.Random(site)
    low, high, rows = SITES[site]
    folder.mkdir()
    xs = [noise.uniform(low, high) for _ in range(rows)]
    (folder / "data.csv").write_text("".join(f"{x},{3 * x + 1 + noise.gauss(0, 0.1)}\n" for x in xs))
    command = [sys.executable, "-m", "wsaios", "worker", "start", "--config", config, "--label", f"site={site}"]
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).resolve().parent)}
    return subprocess.Popen(command, cwd=folder, env=environment, stderr=subprocess.DEVNULL)


async def coordinate(config: Path) -> None:
    """Wait for the sites, and run the rounds."""
    async with Scheduler(f"sqlite:///{config.parent}/ledger.db", config=config) as scheduler:
        scheduler.add_handler("average", average)
        async with asyncio.timeout(60):
            while len((await scheduler.workers()).items) < len(SITES):
                await asyncio.sleep(0.1)
        model = [0.0, 0.0]
        for number in range(1, ROUNDS + 1):
            run = await scheduler.run_workflow(WORKFLOW, input={"model": model})
            result = await run.result()
            model = result["model"]
            print(f"round {number}: y = {model[0]:.2f}x + {model[1]:.2f}, from {result['rows']} rows")


def main(broker: str) -> None:
    """Start the sites' workers, coordinate them, and stop them."""
    with tempfile.TemporaryDirectory() as folder:
        config = Path(folder, "wsaios.toml")
        config.write_text(f'[lanes.edge]\nengine = "celery"\nbroker = {json.dumps(broker)}\nhandlers = ["{TRAIN}"]\n')
        workers = [start_site(site, config) for site in SITES]
        try:
            asyncio.run(coordinate(config))
        finally:
            for worker in workers:
                worker.kill()
                worker.wait()


if __name__ == "__main__":
    if not sys.argv[1:]:
        sys.exit(__doc__)
    main(sys.argv[1])
