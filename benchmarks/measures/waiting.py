"""Measure the memory usage and restart time of a scheduler with very many waiting tasks."""

import shutil
from pathlib import Path
from typing import Final

import msgspec

from benchmarks.harness.figures import Values
from benchmarks.harness.processes import BenchmarkFailed, Job, run_in_subprocess

FEW: Final = 10_000
BYTES_PER_ROW: Final = 400
MAKE_TIMEOUT_S: Final = 3_600.0
TIMEOUT_S: Final = 600.0


def measure(job: Job) -> Values:
    """Compare one ledger of `rows` waiting tasks with ledgers of 10,000. Every stage runs in a new process."""
    rows, folder = job.number("rows"), Path(job.folder)
    free = shutil.disk_usage(folder).free
    if free < 2 * rows * BYTES_PER_ROW:
        gib = 2 * rows * BYTES_PER_ROW / (1 << 30)
        raise BenchmarkFailed(
            f"{rows:,} waiting rows need about {gib:.1f} GiB in {folder}; free some space, or use --rows or --folder"
        )
    few = [_stage(job, "make", {"name": f"few-{number}", "rows": FEW}) for number in range(job.runs)]
    many = _stage(job, "make", {"name": "many", "rows": rows}, MAKE_TIMEOUT_S)
    values: Values = {
        "make_s": many["wall_s"],
        "make_per_s": [rows / many["wall_s"][0]],
        "make_over_mib": [many["peak_mib"][0] - each["peak_mib"][0] for each in few],
        "size_gib": [_size_bytes(folder / "many.db") / (1 << 30)],
    }
    for name in ("many", *(f"few-{number}" for number in range(job.runs))):
        _stage(job, "admit", {"name": name})
    values["few_mib"] = [_restart(job, f"few-{number}", "clean")["peak_mib"][0] for number in range(job.runs)]
    for kind in ("clean", "cold", "killed"):
        if kind == "killed":
            # Discard the first of these runs: it starts from a cleanly closed ledger.
            _restart(job, "many", kind)
        found = [_restart(job, "many", kind) for _ in range(job.runs)]
        values[f"restart_{kind}_s"] = [run["start_s"][0] for run in found]
        values[f"process_{kind}_s"] = [run["process_s"][0] for run in found]
        if kind == "clean":
            values["many_mib"] = [run["peak_mib"][0] for run in found]
    pairs = zip(values["many_mib"], values["few_mib"], strict=True)
    values["over_mib"] = [high - low for high, low in pairs]
    return values


def _restart(job: Job, name: str, kind: str) -> Values:
    """Restart on a ledger: after a normal stop (``clean``), with a cold page cache (``cold``) or after a kill."""
    return _stage(job, "restart", {"name": name, "kind": kind})


def _stage(job: Job, stage: str, size: dict[str, int | str], timeout_s: float = TIMEOUT_S) -> Values:
    stage_job = msgspec.structs.replace(
        job,
        module="waiting_stages",
        size={"stage": stage, **size},
        result_path=f"{job.folder}/stage.json",
        probe_disk=False,
    )
    return run_in_subprocess(stage_job, timeout_s=timeout_s).values


def _size_bytes(path: Path) -> int:
    return sum(each.stat().st_size for each in path.parent.glob(f"{path.name}*"))
