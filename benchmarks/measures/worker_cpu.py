"""Measure the CPU time of a durable step and of a request, under `wsaios work` and in an embedded scheduler."""

import os
from collections.abc import Sequence
from typing import Final

from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.cpu_time import descendants_cpu_s, tree, tree_cpu_s
from benchmarks.harness.figures import MS, Values, prefixed
from benchmarks.harness.processes import Job
from benchmarks.harness.programs import program
from benchmarks.harness.servers import Servers
from benchmarks.harness.sources import with_earlier

_MODULE: Final = "benchmarks.workloads.steps_and_requests"


def measure(job: Job) -> Values:
    """Run `tasks` tasks of `steps` steps, and as many of `requests` requests. CPU times leave out only the mock."""
    with chat_server(0) as model_url, Servers() as servers:
        mock_pids = tree(os.getpid())[1:]
        os.environ.update(OPENAI_BASE_URL=model_url, OPENAI_API_KEY="unused")

        def measure_version(launcher: Sequence[str]) -> Values:
            values: Values = {}
            for setup in ("embedded", "worker"):
                command = ("env", f"WSAIOS_LEDGER={servers.postgres().url}", *launcher, _MODULE, setup)
                values |= prefixed(setup, _cpu_times(job, command, mock_pids))
            return values

        return with_earlier(job, measure_version)


def _cpu_times(job: Job, command: Sequence[str], mock_pids: Sequence[int]) -> Values:
    def cpu_s() -> float:
        return descendants_cpu_s() - tree_cpu_s(*mock_pids)

    tasks = job.number("tasks")
    values: Values = {}
    with program(*command) as run_case:
        for case in ("steps", "requests"):
            count = job.number(case)
            run_case(f"{case} {count}")  # a warm-up
            before_s = cpu_s()
            for _ in range(tasks):
                run_case(f"{case} {count}")
            values[f"{case}_ms"] = [(cpu_s() - before_s) * MS / (tasks * count)]
    return values
