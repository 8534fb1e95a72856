"""Measure ``batch run`` on a file of prompts, and again after one row has been added to it."""

from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from benchmarks.measures.prompts import run_client


def measure(job: Job) -> Values:
    """Run `n` rows, and then the same rows and one more, with the same ledger and the same output file."""
    n = job.number("n")
    with chat_server(job.number("latency_ms")) as url:
        first_s, _ = run_client(job, url, n)
        second_s, usage = run_client(job, url, n + 1)
    return {"ratio": [second_s / first_s], "cpu_us": [(usage.ru_utime + usage.ru_stime) * 1e6 / n]}
