"""Measure how many tasks a second `wsaios serve` accepts and finishes, under the load of wrk on the same machine."""

import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Final

import httpx
import msgspec

from benchmarks.harness.cpu_time import process_cpu_s, tree, tree_cpu_s
from benchmarks.harness.figures import Values
from benchmarks.harness.machine import ROOT
from benchmarks.harness.processes import Job
from benchmarks.measures.service import served, submitter_key

_HANDLER: Final = "benchmarks.measures.throughput:noop_with_text"
_APP: Final = "benchmarks.workloads.served_app:scheduler"
_SCRIPT: Final = Path(__file__).with_suffix(".lua")
_POLL_S: Final = 0.02
_FINISH_S: Final = 60


class _Load(msgspec.Struct):
    """What the script prints when wrk has ended."""

    acknowledged: int
    errors: int
    p99_us: int


def measure(job: Job) -> Values:
    """Submit for `seconds` over `connections` connections, with a tenant's key, after a warm-up of one second.

    The bodies differ in content and length. With `keyed`, each request has a new idempotency key. With `app`, the
    handler belongs to an application. The time runs until the last acknowledged task has succeeded.
    """
    if shutil.which("wrk") is None:
        subprocess.run([str(ROOT / "tools" / "apt_install.sh"), "wrk"], stdout=sys.stderr, check=False)
    earlier_pids = set(tree(os.getpid()))
    code = ("--app", _APP) if job.number("app") else ("--handler", _HANDLER)
    with served(job, *code, "--front-ends", job.string("front_ends")) as admin:
        leader_pid = next(pid for pid in tree(os.getpid()) if pid not in earlier_pids)
        key = submitter_key(admin)
        _submit_and_finish(job, admin, key, seconds=1)
        leader_before_s = process_cpu_s(leader_pid)
        all_before_s = tree_cpu_s(leader_pid)
        begun_s = time.perf_counter()
        load = _submit_and_finish(job, admin, key, job.number("seconds"))
        taken_s = time.perf_counter() - begun_s
        return {
            "per_s": [load.acknowledged / taken_s],
            "p99_ms": [load.p99_us / 1e3],
            "leader_us": [(process_cpu_s(leader_pid) - leader_before_s) * 1e6 / load.acknowledged],
            "all_us": [(tree_cpu_s(leader_pid) - all_before_s) * 1e6 / load.acknowledged],
        }


def _submit_and_finish(job: Job, admin: httpx.Client, key: str, seconds: int) -> _Load:
    """Run wrk, and wait until all tasks have succeeded. It leaves its last requests unanswered, which do not count."""
    succeeded_before = _task_counts(admin)[1]
    key_prefix = f"{time.time_ns()}-" if job.number("keyed") else ""
    options = ["-t1", f"-c{job.number('connections')}", f"-d{seconds}s", "--timeout", "30s", "-s", str(_SCRIPT)]
    url = str(admin.base_url.join("/api/v1/tasks"))
    command = ["wrk", *options, url, "--", key, _HANDLER, key_prefix]
    output = subprocess.check_output(command)
    load = msgspec.json.decode(output.splitlines()[-1], type=_Load)
    if load.errors:
        raise AssertionError(f"{load.errors} requests have failed: {output.decode()}")
    until_s = time.monotonic() + _FINISH_S
    while True:
        unfinished, succeeded = _task_counts(admin)
        if not unfinished and succeeded >= succeeded_before + load.acknowledged:
            return load
        if time.monotonic() > until_s:
            raise AssertionError(f"{succeeded - succeeded_before} of {load.acknowledged} tasks have succeeded")
        time.sleep(_POLL_S)


def _task_counts(admin: httpx.Client) -> tuple[int, int]:
    """Return how many tasks are unfinished, and how many have succeeded."""
    overview = admin.get("/api/v1/overview").raise_for_status().json()
    return sum(overview["live"].values()), overview["ended"].get("succeeded", 0)
