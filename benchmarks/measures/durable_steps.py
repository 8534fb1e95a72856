"""Measure the rate and the CPU time of steps in durable functions, and in DBOS workflows on the same server."""

from collections.abc import Sequence
from typing import Final

from benchmarks.comparison.runner import PEERS, install_peers
from benchmarks.harness.cpu_time import descendants_cpu_s
from benchmarks.harness.figures import MS, Values, prefixed
from benchmarks.harness.processes import Job
from benchmarks.harness.programs import program
from benchmarks.harness.servers import Servers
from benchmarks.harness.sources import with_earlier
from benchmarks.workloads.database_work import MODULE

DBOS_PROGRAM: Final = (str(PEERS / "bin" / "python"), "-m", "benchmarks.peers.dbos_steps")
_WARM_UP: Final = "4 10"
_STEPS_EACH: Final = 5


def measure(job: Job) -> Values:
    """Time one function of `steps` steps, and `functions` of five steps at once. CPU times include PostgreSQL."""
    install_peers()
    with Servers() as servers:

        def measure_version(launcher: Sequence[str]) -> Values:
            return _rates(job, *launcher, MODULE, servers.postgres().url, job.string("functions"))

        own = with_earlier(job, measure_version)
        with servers.database("bench_steps") as store:
            dbos = _rates(job, *DBOS_PROGRAM, store.url)
        with servers.database("bench_sync_steps") as store:
            sync = _rates(job, *DBOS_PROGRAM, store.url, case="sync_functions")
    return own | prefixed("dbos", dbos) | prefixed("sync_dbos", sync)


def _rates(job: Job, *command: str, case: str = "functions") -> Values:
    steps = job.number("steps")
    functions = job.number("functions")
    with program(*command) as run_case:
        run_case(f"{case} {_WARM_UP}")
        run_case(f"{case} 1 {steps // 2}")
        before_s = descendants_cpu_s()
        one_s = run_case(f"{case} 1 {steps}")
        cpu_s = descendants_cpu_s() - before_s
        many_s = run_case(f"{case} {functions} {_STEPS_EACH}")
    return {
        "one_per_s": [steps / one_s],
        "cpu_ms": [cpu_s * MS / steps],
        "many_per_s": [functions * _STEPS_EACH / many_s],
    }
