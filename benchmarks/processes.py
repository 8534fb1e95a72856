"""Run each measurement in a new process. This module is both the launcher and the child's entry point."""

import importlib
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path

import msgspec

from benchmarks.disk import disk, sync_times_ms
from benchmarks.figures import Sample, Values
from benchmarks.machine import ROOT, Watching, pace_ns


class Failed(Exception):
    """A benchmark process failed. The message includes the end of its output."""


class Given(msgspec.Struct):
    """The input of a measure: its directory, its parameters (`size`) and, if it repeats itself, the number of runs.

    The directory is empty, except that the stages of one measure share it. `url` names a PostgreSQL ledger; if it is
    empty, the ledger is a SQLite file in `folder`. `sync_folder` is on the disk that the server commits to. `spawned_s`
    is the monotonic time at which the parent started the process.
    """

    module: str
    folder: str
    size: dict[str, int | str]
    answer: str
    runs: int = 1
    probed: bool = True
    url: str = ""
    synced: str = ""
    spawned_s: float = 0.0

    def number(self, name: str) -> int:
        """Return an integer parameter."""
        return int(self.size[name])

    def word(self, name: str) -> str:
        """Return a string parameter."""
        return str(self.size[name])

    def ledger(self, name: str = "bench") -> str:
        """Return the ledger URL: `url` if set, otherwise a SQLite file in `folder`."""
        return self.url or f"sqlite:///{self.folder}/{name}.db"


def fresh(given: Given, *, timeout_s: float) -> Sample:
    """Run a module's `measure` function in a new process and return its sample.

    Raises:
        BenchmarkFailed: the process failed or timed out.
    """
    given.spawned_s = time.monotonic()
    command = [sys.executable, "-m", "benchmarks.processes", msgspec.json.encode(given).decode()]
    # Measure this checkout, not an installed version.
    paths = [str(ROOT / "src"), str(ROOT), os.environ.get("PYTHONPATH", "")]
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, paths))}
    lifeline, held = os.pipe()
    try:
        done = subprocess.run(
            command,
            cwd=given.folder,
            env=environment,
            stdin=lifeline,
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise Failed(f"{given.module} {given.size} took more than {timeout_s:g} s") from error
    finally:
        os.close(lifeline)
        os.close(held)
    answer = Path(given.answer)
    if done.returncode or not answer.exists():
        raise Failed(
            f"{given.module} {given.size} exited with status {done.returncode}:\n{(done.stdout + done.stderr)[-2000:]}"
        )
    sample = msgspec.json.decode(answer.read_bytes(), type=Sample)
    answer.unlink()
    return sample


def deliver(given: Given, sample: Sample) -> None:
    """Write the sample to the file that the parent reads."""
    Path(given.answer).write_bytes(msgspec.json.encode(sample))


def end_with_parent() -> None:
    """Exit when standard input closes, which happens when the parent exits or is killed."""
    os.read(0, 1)
    os._exit(3)


def main() -> None:
    """Run the job given as JSON in the only argument."""
    threading.Thread(target=end_with_parent, daemon=True).start()
    given = msgspec.json.decode(sys.argv[1], type=Given)
    measure: Callable[[Given], Values] = importlib.import_module(f"benchmarks.measures.{given.module}").measure
    folder = Path(given.synced or given.folder)
    times = sync_times_ms(folder) if given.probed else []
    pace = pace_ns()
    watching = Watching()
    values = measure(given)
    sample = Sample(values, None, watching.others_cores(), wall_s=watching.wall_s())
    sample.pace_ns = (pace + pace_ns()) / 2
    if given.probed:
        times += sync_times_ms(folder)
        sample.disk = disk(times)
    deliver(given, sample)


if __name__ == "__main__":
    main()
