"""Measure an online chat call through `wsaios serve` against one through a bare aiohttp relay."""

import asyncio
import json
import os
import re
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from benchmarks.harness.chat_server import ANSWER, chat_server
from benchmarks.harness.cpu_time import tree, tree_cpu_s
from benchmarks.harness.figures import MS, Values
from benchmarks.harness.loops import run
from benchmarks.harness.machine import ROOT
from benchmarks.harness.processes import Job
from benchmarks.measures.service import http_request, served, submitter_key

_CALLERS: Final = 64
_ROUNDS: Final = 4
_CALLS_PER_TIMED: Final = 40
CHAT: Final = json.dumps({"model": "m", "messages": [{"role": "user", "content": "The tea was great"}]})
_LENGTH: Final = re.compile(rb"content-length: (\d+)", re.IGNORECASE)


def measure(job: Job) -> Values:
    """Send `n` calls to each from 64 callers for the CPU time, and some from one caller for the latency.

    The two alternate, and the first round only warms up. The added latency is the median minus that of direct calls.
    """
    config, each = Path(job.folder) / "wsaios.toml", max(1, job.number("n") // _ROUNDS // _CALLERS)
    os.environ["NO_PROXY"] = os.environ["no_proxy"] = "127.0.0.1"
    with chat_server(0) as url, bare_relay(url) as (relay_port, relay_pid):
        config.write_text(f'[models.m]\nbase_url = "{url}"\nrunning = {2 * _CALLERS}\n')
        others = set(tree(os.getpid()))
        with served(job, "--config", str(config)) as admin:
            request = http_request("POST /v1/chat/completions", submitter_key(admin), CHAT)
            ports = {"wsaios": admin.base_url.port, "relay": relay_port, "direct": urlsplit(url).port}
            pids = {"wsaios": set(tree(os.getpid())) - others, "relay": {relay_pid}}
            cpu_s, times_s = dict.fromkeys(pids, 0.0), {name: list[float]() for name in ports}
            for number in range(1 + _ROUNDS):
                for name, roots in pids.items():
                    before_s = tree_cpu_s(*roots)
                    run(_load(ports[name], request, _CALLERS, each), "uvloop")
                    cpu_s[name] += tree_cpu_s(*roots) - before_s if number else 0.0
                for name, port in ports.items():
                    taken_s = run(_load(port, request, 1, max(5, job.number("n") // _CALLS_PER_TIMED)), "uvloop")
                    times_s[name] += taken_s if number else []
    calls, median_ms = each * _CALLERS * _ROUNDS, {name: statistics.median(one) * MS for name, one in times_s.items()}
    return {
        "cpu_us": [cpu_s["wsaios"] * 1e6 / calls],
        "relay_cpu_us": [cpu_s["relay"] * 1e6 / calls],
        "added_ms": [median_ms["wsaios"] - median_ms["direct"]],
        "relay_added_ms": [median_ms["relay"] - median_ms["direct"]],
    }


@contextmanager
def bare_relay(url: str) -> Iterator[tuple[int, int]]:
    """Run the relay, and yield its port and its process id."""
    command = [sys.executable, ROOT / "benchmarks" / "peers" / "aiohttp_relay.py", url]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            yield int(process.stdout.readline()), process.pid
        finally:
            process.terminate()


async def _load(port: int | None, request: bytes, callers: int, each: int) -> list[float]:
    """Return the seconds of every call, and check its answer."""
    times_s = []

    async def call() -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        for _ in range(each):
            begun = time.perf_counter()
            writer.write(request)
            length = _LENGTH.search(await reader.readuntil(b"\r\n\r\n"))
            body = await reader.readexactly(int(length[1]) if length else 0)
            times_s.append(time.perf_counter() - begun)
            if ANSWER.encode() not in body:
                raise AssertionError(f"expected an answer, got {body!r}")
        writer.close()

    await asyncio.gather(*(call() for _ in range(callers)))
    return times_s
