"""Keep a program running between its cases, so that several programs can take turns."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from benchmarks.harness.processes import BenchmarkFailed


class Program:
    """A running program that calls `peers.protocol.time_cases`."""

    def __init__(self, process: subprocess.Popen[str], name: str) -> None:
        self._process = process
        self._name = name
        self.pid = process.pid

    def __call__(self, case: str) -> float:
        """Run a case, and return its seconds."""
        assert self._process.stdout is not None
        print(case, file=self._process.stdin, flush=True)
        for line in self._process.stdout:
            # Other lines are the program's log.
            if line.startswith('{"event": "done"'):
                return float(json.loads(line)["total_s"])
        raise BenchmarkFailed(f"{self._name} exited with status {self._process.wait()} during {case!r}")


@contextmanager
def program(*command: str) -> Iterator[Program]:
    """Start a program, and wait for it on exit."""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield Program(process, " ".join(command))
