"""Measure the CPU time of a program that only creates a client, against one that only imports asyncio."""

import os
import resource
import statistics
import subprocess
import sys
from pathlib import Path
from typing import Final

from benchmarks.harness.figures import MS, Values
from benchmarks.harness.processes import Job

_PROGRAMS: Final = {
    "asyncio_ms": "import asyncio",
    "client_ms": "import wsaios; wsaios.Client().close()",
    "offline_ms": "import wsaios; client = wsaios.Client(); client.submit('job'); client.close()",
}


def measure(job: Job) -> Values:
    """Start the programs in turn, `n` times each, after a round that compiles their bytecode."""
    environment = os.environ | {
        "PYTHONDONTWRITEBYTECODE": "",
        "PYTHONPYCACHEPREFIX": str(Path(job.folder) / "bytecode"),
        "WSAIOS_LEDGER": job.ledger(),
    }
    rounds = [
        {key: _cpu_ms(program, environment) for key, program in _PROGRAMS.items()} for _ in range(1 + job.number("n"))
    ]
    return {key: [statistics.median(times[key] for times in rounds[1:])] for key in _PROGRAMS}


def _cpu_ms(program: str, environment: dict[str, str]) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([sys.executable, "-c", program], env=environment, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (after.ru_utime - before.ru_utime + after.ru_stime - before.ru_stime) * MS
