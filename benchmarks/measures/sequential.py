"""Measure the acknowledgements that one sequential caller gets, from `Client.submit` and from Huey on SQLite."""

from pathlib import Path
from typing import Final

import msgspec

from benchmarks.comparison.runner import install_peers, run
from benchmarks.comparison.systems import systems
from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from benchmarks.harness.servers import Servers

_ROWS: Final = {"per_s": "wsaios-sqlite.client-one", "peer_per_s": "huey-sqlite"}
_TIMEOUT_S: Final = 100.0


def measure(job: Job) -> Values:
    """Time the submit phase of the two rows of the peer comparison, each with `tasks` tasks. Their workers run too."""
    install_peers()
    by_name = {system.name: system for system in systems()}
    values: Values = {}
    with Servers() as servers:
        for key, name in _ROWS.items():
            folder = Path(job.folder, name)
            folder.mkdir()
            outcome = run(
                msgspec.structs.replace(by_name[name], n=job.number("tasks")), folder, servers, timeout_s=_TIMEOUT_S
            )
            if not outcome.survives:
                raise AssertionError(f"{name} does not sync every commit: {outcome.durability}")
            values[key] = outcome.sample.values["submit_per_s"]
    return values
