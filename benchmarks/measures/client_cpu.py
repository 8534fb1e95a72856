"""Measure the CPU time of a request from the `openai` client, in a durable function and in a DBOS step.

Both run in the caller's process, and each turn adds a message of 1 KiB. DBOS has asynchronous workflows, and in a
second program synchronous ones on up to 20 threads.
"""

from contextlib import ExitStack
from typing import Final

from benchmarks.comparison.runner import PEERS, install_peers
from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.figures import MS, Values
from benchmarks.harness.processes import Job
from benchmarks.harness.sources import launchers
from benchmarks.harness.turns import DATABASE, Turns

MODULE: Final = "benchmarks.workloads.conversations"
_DBOS_PROGRAM: Final = (str(PEERS / "bin" / "python"), "-m", "benchmarks.peers.dbos_clients")
_AT_ONCE: Final = (1, 20)


def measure(job: Job) -> Values:
    """Hold `conversations` of `turns` turns, one and 20 at a time. CPU times include PostgreSQL, but not the mock."""
    install_peers()
    requests = job.number("turns")
    values: Values = {}
    with chat_server(0) as model_url, ExitStack() as stack:
        turns = Turns(stack)
        for prefix, launcher in launchers(job).items():
            turns.start(prefix, *launcher, MODULE, DATABASE, model_url)
        turns.start("dbos_", *_DBOS_PROGRAM, DATABASE, model_url)
        turns.start("sync_dbos_", *_DBOS_PROGRAM, DATABASE, model_url, case_prefix="sync_")
        turns.take(f"conversations {max(_AT_ONCE)} 5")  # a warm-up
        for count in _AT_ONCE:
            rounds = job.number("conversations") // count
            for prefix, cost in turns.take(f"conversations {count} {requests}", rounds).items():
                values[f"{prefix}cpu_{count}_ms"] = [cost.cpu_s * MS / (rounds * count * requests)]
    return values
