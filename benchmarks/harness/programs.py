"""Keep a program running between its cases, so that several programs can take turns."""

import json
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from benchmarks.harness.processes import BenchmarkFailed


@contextmanager
def program(*command: str) -> Iterator[Callable[[str], float]]:
    """Start a program that calls `peers.protocol.time_cases`. Yield a function that returns a case's seconds."""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def run_case(case: str) -> float:
            assert process.stdout is not None
            print(case, file=process.stdin, flush=True)
            for line in process.stdout:
                # Other lines are the program's log.
                if line.startswith('{"event": "done"'):
                    return float(json.loads(line)["total_s"])
            raise BenchmarkFailed(f"{' '.join(command)} exited with status {process.wait()} during {case!r}")

        yield run_case
