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

from benchmarks.harness.disk import disk, sync_times_ms
from benchmarks.harness.figures import Sample, Values
from benchmarks.harness.machine import ROOT, CpuMonitor, calibration_ns


class BenchmarkFailed(Exception):
    """A benchmark process failed. The message includes the end of its output."""


class Job(msgspec.Struct):
    """The input of a measure: its directory, its parameters (`size`) and, if it repeats itself, the number of runs.

    The directory is empty, except that the stages of one measure share it. `url` names a PostgreSQL ledger; if it is
    empty, the ledger is a SQLite file in `folder`. `sync_folder` is on the disk that the server commits to, and
    `server_pid` is its process. `spawned_s` is the monotonic time at which the parent started the measure's process.
    """

    module: str
    folder: str
    size: dict[str, int | str]
    result_path: str
    runs: int = 1
    probe_disk: bool = True
    url: str = ""
    sync_folder: str = ""
    server_pid: int = 0
    spawned_s: float = 0.0

    def number(self, name: str) -> int:
        """Return an integer parameter."""
        return int(self.size[name])

    def string(self, name: str) -> str:
        """Return a string parameter."""
        return str(self.size[name])

    def ledger(self, name: str = "bench") -> str:
        """Return the ledger URL: `url` if set, otherwise a SQLite file in `folder`."""
        return self.url or f"sqlite:///{self.folder}/{name}.db"


def run_in_subprocess(job: Job, *, timeout_s: float) -> Sample:
    """Run a module's `measure` function in a new process and return its sample.

    Raises:
        BenchmarkFailed: the process failed or timed out.
    """
    job.spawned_s = time.monotonic()
    command = [sys.executable, "-m", "benchmarks.harness.processes", msgspec.json.encode(job).decode()]
    # Measure this checkout, not an installed version.
    paths = [str(ROOT / "src"), str(ROOT), os.environ.get("PYTHONPATH", "")]
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(filter(None, paths))}
    read_end, write_end = os.pipe()
    try:
        done = subprocess.run(
            command,
            cwd=job.folder,
            env=environment,
            stdin=read_end,
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise BenchmarkFailed(f"{job.module} {job.size} took more than {timeout_s:g} s") from error
    finally:
        os.close(read_end)
        os.close(write_end)
    result_path = Path(job.result_path)
    if done.returncode or not result_path.exists():
        raise BenchmarkFailed(
            f"{job.module} {job.size} exited with status {done.returncode}:\n{(done.stdout + done.stderr)[-2000:]}"
        )
    sample = msgspec.json.decode(result_path.read_bytes(), type=Sample)
    result_path.unlink()
    return sample


def write_result(job: Job, sample: Sample) -> None:
    """Write the sample to the file that the parent reads."""
    Path(job.result_path).write_bytes(msgspec.json.encode(sample))


def exit_with_parent() -> None:
    """Exit when standard input closes, which happens when the parent exits or is killed."""
    os.read(0, 1)
    os._exit(3)


def main() -> None:
    """Run the job given as JSON in the only argument."""
    threading.Thread(target=exit_with_parent, daemon=True).start()
    job = msgspec.json.decode(sys.argv[1], type=Job)
    measure: Callable[[Job], Values] = importlib.import_module(f"benchmarks.measures.{job.module}").measure
    folder = Path(job.sync_folder or job.folder)
    times = sync_times_ms(folder) if job.probe_disk else []
    calibration = calibration_ns()
    monitor = CpuMonitor(job.server_pid)
    values = measure(job)
    sample = Sample(values, None, monitor.background_cores(), wall_s=monitor.wall_s())
    sample.calibration_ns = (calibration + calibration_ns()) / 2
    if job.probe_disk:
        times += sync_times_ms(folder)
        sample.disk = disk(times)
    write_result(job, sample)


if __name__ == "__main__":
    main()
