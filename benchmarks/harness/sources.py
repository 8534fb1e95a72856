"""Run a command on the source of this checkout, or of an earlier commit."""

import os
import sys
from pathlib import Path

from benchmarks.harness.machine import ROOT
from benchmarks.harness.processes import BenchmarkFailed, Job
from tests.compatibility.releases import unpack


def launcher_of(version: str, folder: Path) -> tuple[str, ...]:
    """Return what replaces ``python -m`` in a command, so that it imports another version of WSAIOS.

    `version` is a commit, which is unpacked into `folder`, or the path of a checkout, relative to this one.

    Raises:
        BenchmarkFailed: it is neither.
    """
    source = ROOT / version / "src"
    if not (source / "wsaios").is_dir():
        source = folder / "src"
        if not unpack(version, folder):
            raise BenchmarkFailed(
                f"Git has no commit {version} here. Fetch the history, "
                "or name another commit or the folder of a checkout with EARLIER= or --earlier."
            )
    # Without cached bytecode, compiling would be most of a short command's CPU time.
    return "env", "PYTHONDONTWRITEBYTECODE=", f"PYTHONPATH={source}{os.pathsep}{ROOT}", sys.executable, "-m"


def launchers(job: Job) -> dict[str, tuple[str, ...]]:
    """Return the launchers of this checkout and of the job's `earlier`, by the prefix of their figures' keys."""
    folder = Path(job.folder)
    return {"": launcher_of(".", folder), "earlier_": launcher_of(job.string("earlier"), folder)}
