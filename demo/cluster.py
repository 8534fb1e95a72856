"""Embed docstrings on a cluster on 127.0.0.1, and kill a worker and then the leader while it runs.

Usage, from the repository's root: python -m demo.cluster [--rows N]
"""

import argparse
import asyncio
import csv
import platform
import secrets
import shutil
import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import numpy as np
from rich.console import Console

from demo.ask import MODEL, QUESTIONS, Index, answer
from tests.servers import postgres, redis
from tests.servers.wsaios_serve import Served
from tests.servers.wsaios_worker import WorkerProcess
from wsaios import AsyncClient, Batch, Task

HERE = Path(__file__).resolve().parent
FUNCTIONS = HERE / "work" / platform.python_version() / "functions.csv"
WORK = HERE / "work" / "cluster"
HANDLER = f"model/{MODEL}"
WORKERS = 3
MIN_ROWS = 1000
"""With fewer, the batch could finish before the second kill."""
PAGE = 200
TIMEOUT_S = 600
STARTED_S = time.monotonic()
CONFIG = """\
[lanes.remote]
engine = "celery"
broker = "{broker}"
handlers = ["{handler}"]
heartbeat_s = 1
missed_heartbeats = 5
"""


class DemoFailed(Exception):
    """The cluster did not do what the demo shows."""


def say(text: str) -> None:
    """Print a line with the seconds since the start."""
    print(f"{time.monotonic() - STARTED_S:5.1f} s  {text}", flush=True)


def read_rows(limit: int | None) -> list[dict[str, str]]:
    """Return `limit` evenly spaced rows of the demo's input, or all. The input is collected if it is missing."""
    if not FUNCTIONS.exists():
        say("collecting the docstrings of Python's standard library")
        subprocess.run([sys.executable, HERE / "collect.py", FUNCTIONS], check=True)
    with FUNCTIONS.open(encoding="utf-8", newline="") as file:
        rows = list(csv.DictReader(file))
    count = min(limit or len(rows), len(rows))
    say(f"the batch: {count:,} of {len(rows):,} docstrings, to embed with {MODEL}")
    return [rows[n * len(rows) // count] for n in range(count)]


def start(stack: ExitStack) -> tuple[str, list[Served], list[WorkerProcess]]:
    """Start all processes, which `stack` stops. Return the ledger's address, the schedulers and the workers."""
    shutil.rmtree(WORK, ignore_errors=True)
    (WORK / "redis").mkdir(parents=True)
    database = stack.enter_context(postgres.served(durable=True))
    say(f"PostgreSQL  pid {database.pid}  {database.url()}")
    broker = stack.enter_context(redis.served_redis(WORK / "redis"))
    say(f"Redis       pid {broker.pid}  {broker.url}")
    (WORK / "wsaios.toml").write_text(CONFIG.format(broker=broker.url, handler=HANDLER))
    # The workers share this machine's cores, so each computes in one thread.
    env = {"WSAIOS_WORKER_SECRET": secrets.token_hex(), "OMP_NUM_THREADS": "1"}
    workers = [stack.enter_context(WorkerProcess(WORK, "--slots", 2, env=env)) for _ in range(WORKERS)]
    schedulers, key = [], secrets.token_hex()
    for role in ("leader", "standby"):
        schedulers.append(stack.enter_context(Served(WORK, "--ledger", database.url(), key=key, env=env)))
        say(f"{role:<11} pid {schedulers[-1].process.pid}  {schedulers[-1].url}")
    for worker in workers:
        say(f"worker      pid {worker.process.pid}  {worker.id}")
    return database.url(), schedulers, workers


async def run_batch(client: AsyncClient, rows: list[dict[str, str]], leader: Served, worker: WorkerProcess) -> Batch:
    """Submit the rows, kill `worker` after a fifth of them and `leader` after half, and wait for the rest."""
    while len((await client.workers()).items) < WORKERS:  # noqa: ASYNC110  # no event announces a worker
        await asyncio.sleep(0.1)
    batch = await client.submit_many(HANDLER, ({"text": row["text"]} for row in rows))
    say(f"submitted {batch.id}")
    for share, name, victim in ((0.2, f"worker {worker.id}", worker), (0.5, "the leader", leader)):
        while (done := (await batch.status()).done) < share * len(rows):  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        if done == len(rows):
            raise DemoFailed(f"the batch finished before {name} could be killed; use more rows")
        victim.kill()
        say(f"{done:,} rows done: kill -9 {victim.process.pid}, {name}")
    # Only a running leader can list workers.
    while not (alive := (await client.workers()).items):  # noqa: ASYNC110
        await asyncio.sleep(0.1)
    say(f"the standby is the leader now, and has heard from {len(alive)} workers")
    while (view := await batch.status()).done < len(rows):  # noqa: ASYNC110
        await asyncio.sleep(0.2)
    say(f"the batch has finished: {view.ended}")
    if view.ended != {"succeeded": len(rows)}:
        raise DemoFailed(f"expected {len(rows)} rows to succeed")
    return batch


async def checked_result(task: Task) -> tuple[list[float], bool]:
    """Return a row's vector, and whether it was queued again. Its history must have exactly one success."""
    states = [step.to_state for step in await task.history()]
    if states.count("succeeded") != 1:
        raise DemoFailed(f"{task.id} has the history {states}")
    # That need not be a second call: a leader can die after it commits `running` and before it sends the call.
    return await task.result(), states.count("running") > 1


async def run(ledger: str, rows: list[dict[str, str]], leader: Served, worker: WorkerProcess) -> Index:
    """Run the batch through a client, and return its checked results."""
    async with asyncio.timeout(TIMEOUT_S), AsyncClient(ledger) as client:
        tasks = list(await run_batch(client, rows, leader, worker))
        found = []
        for first in range(0, len(tasks), PAGE):
            found += await asyncio.gather(*map(checked_result, tasks[first : first + PAGE]))
    vectors, repeated = zip(*found, strict=True)
    say(f"each of the {len(vectors):,} rows has exactly one result; {sum(repeated)} were queued again after a kill")
    return Index([row["name"] for row in rows], [row["text"] for row in rows], np.array(vectors, np.float32))


def main() -> int:
    """Run the demo, and return its exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rows", type=int, help=f"use only this many rows, at least {MIN_ROWS}")
    limit = parser.parse_args().rows
    if limit is not None and limit < MIN_ROWS:
        parser.error(f"--rows must be at least {MIN_ROWS}")
    if postgres.programs() is None or shutil.which("redis-server") is None:
        sys.exit(f"error: {postgres.MISSING if postgres.programs() is None else redis.MISSING}")
    signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    try:
        rows = read_rows(limit)
        with ExitStack() as stack:
            ledger, schedulers, workers = start(stack)
            index = asyncio.run(run(ledger, rows, schedulers[0], workers[0]))
    except KeyboardInterrupt:
        say("interrupted; all processes are stopped")
        return 130
    except (DemoFailed, TimeoutError) as error:
        sys.exit(f"error: {str(error) or f'not finished after {TIMEOUT_S} s'}; the logs are in {WORK}")
    say(f"all processes are stopped; their logs are in {WORK.relative_to(HERE.parent)}\n")
    Console().print(answer(index, [QUESTIONS[0]])[0])
    return 0


if __name__ == "__main__":
    sys.exit(main())
