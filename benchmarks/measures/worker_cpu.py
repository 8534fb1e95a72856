"""Measure the CPU time of a durable step and of a request, under `wsaios work` and in an embedded scheduler."""

import os
from contextlib import ExitStack
from typing import Final

from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.figures import MS, Values
from benchmarks.harness.processes import Job
from benchmarks.harness.sources import launchers
from benchmarks.harness.turns import DATABASE, Turns

_MODULE: Final = "benchmarks.workloads.steps_and_requests"


def measure(job: Job) -> Values:
    """Run `tasks` tasks of `steps` steps, and as many of `requests` requests. CPU times leave out only the mock."""
    tasks = job.number("tasks")
    values: Values = {}
    with chat_server(0) as model_url, ExitStack() as stack:
        os.environ.update(OPENAI_BASE_URL=model_url, OPENAI_API_KEY="unused")
        turns = Turns(stack)
        for prefix, launcher in launchers(job).items():
            for setup in ("embedded", "worker"):
                turns.start(prefix + setup, "env", f"WSAIOS_LEDGER={DATABASE}", *launcher, _MODULE, setup)
        for case in ("steps", "requests"):
            count = job.number(case)
            turns.take(f"{case} {count}")  # a warm-up
            for name, cost in turns.take(f"{case} {count}", tasks).items():
                values[f"{name}_{case}_ms"] = [cost.cpu_s * MS / (tasks * count)]
    return values
