"""Measure the CPU time of a request from the `openai` client, in a durable function and in a DBOS step."""

import os
from collections.abc import Sequence
from typing import Final

from benchmarks.comparison.runner import PEERS, install_peers
from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.cpu_time import descendants_cpu_s, tree, tree_cpu_s
from benchmarks.harness.figures import MS, Values, prefixed
from benchmarks.harness.processes import Job
from benchmarks.harness.programs import program
from benchmarks.harness.servers import Servers
from benchmarks.harness.sources import with_earlier

MODULE: Final = "benchmarks.workloads.conversations"
_DBOS_PROGRAM: Final = (str(PEERS / "bin" / "python"), "-m", "benchmarks.peers.dbos_clients")
_AT_ONCE: Final = (1, 20)


def measure(job: Job) -> Values:
    """Hold `conversations` of `turns` turns, one and 20 at a time. CPU times include PostgreSQL, but not the mock."""
    install_peers()
    with chat_server(0) as model_url, Servers() as servers:
        mock_pids = tree(os.getpid())[1:]

        def measure_version(launcher: Sequence[str]) -> Values:
            return _cpu_per_request(job, (*launcher, MODULE, servers.postgres().url, model_url), mock_pids)

        own = with_earlier(job, measure_version)
        with servers.database("bench_clients") as store:
            dbos = _cpu_per_request(job, (*_DBOS_PROGRAM, store.url, model_url), mock_pids)
        with servers.database("bench_sync_clients") as store:
            sync = _cpu_per_request(job, (*_DBOS_PROGRAM, store.url, model_url), mock_pids, "sync_conversations")
    return own | prefixed("dbos", dbos) | prefixed("sync_dbos", sync)


def _cpu_per_request(job: Job, command: Sequence[str], mock_pids: Sequence[int], case: str = "conversations") -> Values:
    def cpu_s() -> float:
        return descendants_cpu_s() - tree_cpu_s(*mock_pids)

    turns = job.number("turns")
    values: Values = {}
    with program(*command) as run_case:
        run_case(f"{case} {max(_AT_ONCE)} 5")
        for count in _AT_ONCE:
            rounds = job.number("conversations") // count
            before_s = cpu_s()
            for _ in range(rounds):
                run_case(f"{case} {count} {turns}")
            values[f"cpu_{count}_ms"] = [(cpu_s() - before_s) * MS / (rounds * count * turns)]
    return values
