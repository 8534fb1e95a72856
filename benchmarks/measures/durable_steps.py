"""Measure the rate and the CPU time of steps in durable functions, and in DBOS workflows."""

from contextlib import ExitStack
from typing import Final

from benchmarks.comparison.runner import PEERS, install_peers
from benchmarks.harness.figures import MS, Values
from benchmarks.harness.processes import Job
from benchmarks.harness.sources import launchers
from benchmarks.harness.turns import DATABASE, Turns
from benchmarks.workloads.database_work import MODULE

DBOS_PROGRAM: Final = (str(PEERS / "bin" / "python"), "-m", "benchmarks.peers.dbos_steps")
_ONE_AT_A_TIME: Final = 10
_STEPS_EACH: Final = 5


def measure(job: Job) -> Values:
    """Time functions of `steps` steps one at a time, and `functions` of five steps at once."""
    install_peers()
    steps = job.number("steps")
    functions = job.number("functions")
    values: Values = {}
    with ExitStack() as stack:
        turns = Turns(stack)
        for prefix, launcher in launchers(job).items():
            turns.start(prefix, *launcher, MODULE, DATABASE, str(functions))
        turns.start("dbos_", *DBOS_PROGRAM, DATABASE)
        turns.start("sync_dbos_", *DBOS_PROGRAM, DATABASE, case_prefix="sync_")
        for warm_up in ("functions 4 10", f"functions 1 {steps}"):
            turns.take(warm_up)
        for prefix, cost in turns.take(f"functions 1 {steps}", _ONE_AT_A_TIME).items():
            values[f"{prefix}one_per_s"] = [_ONE_AT_A_TIME * steps / cost.wall_s]
            values[f"{prefix}cpu_ms"] = [cost.cpu_s * MS / (_ONE_AT_A_TIME * steps)]
        for prefix, cost in turns.take(f"functions {functions} {_STEPS_EACH}").items():
            values[f"{prefix}many_per_s"] = [functions * _STEPS_EACH / cost.wall_s]
    return values
