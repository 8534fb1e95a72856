"""Measure the CPU time and the delay of a streamed token on PostgreSQL, in WSAIOS and in DBOS."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from benchmarks.comparison.runner import PEERS, install_peers
from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.cpu_time import descendants_cpu_s, tree, tree_cpu_s
from benchmarks.harness.figures import MS, Values, percentile, prefixed
from benchmarks.harness.processes import Job
from benchmarks.harness.programs import program
from benchmarks.harness.servers import Servers
from benchmarks.harness.sources import launchers
from benchmarks.measures.streams import ENVIRONMENT
from benchmarks.peers.stream_delays import TOKEN_MS

_APP: Final = "benchmarks.workloads.live_text"
_DBOS: Final = (str(PEERS / "bin" / "python"), "-m", "benchmarks.peers.dbos_streams")


def measure(job: Job) -> Values:
    """Read 1, 20 and 100 streams of `tokens` tokens. CPU times include the worker, the reader and PostgreSQL."""
    install_peers()
    with chat_server(TOKEN_MS) as model_url, Servers() as servers:
        mock_pids = tree(os.getpid())[1:]
        own: Values = {}
        for prefix, launcher in launchers(job).items():
            ledger = servers.postgres().url
            with _worker(launcher, ledger, model_url):
                values = _read(job, (*launcher, _APP, ledger), (1, 20, 100), mock_pids)
            own |= {prefix + key: value for key, value in values.items()}
        with servers.database("bench_streams") as store, program(*_DBOS, store.url) as dbos_worker:
            dbos_worker("ready")
            dbos = _read(job, (*_DBOS, store.url), (1, 20), mock_pids)
    return own | prefixed("dbos", dbos)


@contextmanager
def _worker(launcher: Sequence[str], ledger: str, model_url: str) -> Iterator[None]:
    command = [*launcher, "wsaios", "work", "--app", f"{_APP}:scheduler"]
    environment = os.environ | ENVIRONMENT | {"WSAIOS_LEDGER": ledger, "OPENAI_BASE_URL": model_url}
    with subprocess.Popen(command, env=environment, stdout=sys.stderr) as process:
        try:
            yield
        finally:
            process.terminate()


def _read(job: Job, reader: Sequence[str], counts: Sequence[int], mock_pids: Sequence[int]) -> Values:
    def cpu_s() -> float:
        return descendants_cpu_s() - tree_cpu_s(*mock_pids)

    tokens = job.number("tokens")
    path = Path(job.folder) / "delays.json"
    values: Values = {}
    with program(*reader, str(path)) as run_case:
        run_case("streams 20 5")
        for count in counts:
            before_s = cpu_s()
            run_case(f"streams {count} {tokens}")
            values[f"cpu_{count}_ms"] = [(cpu_s() - before_s) * MS / (count * tokens)]
            values[f"p95_{count}_ms"] = [percentile(json.loads(path.read_bytes()), 95) * MS]
    return values
