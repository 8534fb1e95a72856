"""Time one task and ten durable steps on a distant PostgreSQL server, in WSAIOS and in DBOS.

Each runs in its caller's process, with its own database behind the same proxy. DBOS's workflows are called directly,
which is quicker than through a queue. Of its synchronous and asynchronous workflows, the quicker counts.
"""

import sys
from collections import defaultdict
from collections.abc import Callable
from statistics import median
from typing import Final

from benchmarks.comparison.runner import install_peers
from benchmarks.harness.distance import distant_server
from benchmarks.harness.figures import MS, Values
from benchmarks.harness.processes import Job
from benchmarks.harness.programs import program
from benchmarks.harness.servers import Servers
from benchmarks.measures.durable_steps import DBOS_PROGRAM
from benchmarks.workloads.database_work import MODULE

_STEPS: Final = {"task": 0, "steps": 10}


def measure(job: Job) -> Values:
    """Let the systems take turns with `calls` calls of each kind, `delay_ms` away from the server."""
    install_peers()
    values: Values = defaultdict(list)

    def median_ms(run_case: Callable[[str], float], case: str) -> float:
        return median(run_case(case) for _ in range(job.number("calls"))) * MS

    with (
        Servers() as servers,
        servers.database("own") as own_store,
        servers.database("dbos") as dbos_store,
        distant_server(own_store.url) as server,
        program(sys.executable, "-m", MODULE, server.url_of(own_store.url)) as own,
        program(*DBOS_PROGRAM, server.url_of(dbos_store.url)) as dbos,
    ):
        # DBOS's driver prepares a statement only after its fifth use on a connection.
        for run_case in (own, dbos) * 2:
            median_ms(run_case, "functions 1 2")
        server.set_delay(job.number("delay_ms"))
        for _ in range(job.runs):
            values["added_ms"].append(server.added_ms())
            for kind, steps in _STEPS.items():
                values[f"{kind}_ms"].append(median_ms(own, f"functions 1 {steps}"))
                async_ms = median_ms(dbos, f"functions 1 {steps}")
                sync_ms = median_ms(dbos, f"sync_functions 1 {steps}")
                values[f"dbos_{kind}_ms"].append(min(async_ms, sync_ms))
    return values
