"""Measure submit to result over HTTP, on `wsaios serve` and on FastAPI, Celery and Redis, with one load generator.

WSAIOS syncs every task to disk before it answers; Redis syncs once a second.
"""

import asyncio
import json
import os
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from benchmarks.comparison.runner import PEERS, install_peers
from benchmarks.comparison.supervisor import SupervisedProcess
from benchmarks.comparison.systems import CELERY_PREFETCH, CELERY_WORKER
from benchmarks.harness.cpu_time import descendants_cpu_s
from benchmarks.harness.figures import MS, Values, percentile
from benchmarks.harness.loops import run
from benchmarks.harness.processes import Job
from benchmarks.harness.servers import Servers
from benchmarks.measures.service import HANDLER, read_answer, served
from tests.servers.postgres import free_port

_PEER_KEY: Final = "the-key-of-the-benchmark"
_START_S: Final = 60.0


class Target(NamedTuple):
    """A service on 127.0.0.1, the key to call it with, and the name of its no-op handler."""

    port: int
    key: str
    handler: str


def measure(job: Job) -> Values:
    """Run `n` tasks on WSAIOS and then `peer_n` on the peer, each from `callers` concurrent callers."""
    install_peers()
    with served(job, "--handler", HANDLER) as admin:
        key = admin.post("/api/v1/keys", json={"tenant": "bench", "role": "submitter"}).json()["key"]
        ours = _timed(Target(admin.base_url.port or 0, key, HANDLER), job.number("callers"), job.number("n"))
    with _celery_stack(Path(job.folder)) as target:
        peer = _timed(target, job.number("callers"), job.number("peer_n"))
    return ours | {f"peer_{name}": values for name, values in peer.items()}


@contextmanager
def _celery_stack(folder: Path) -> Iterator[Target]:
    """Run Redis, a Celery worker, and the API on uvicorn with uvloop and httptools."""
    with Servers() as servers, servers.redis() as store, ExitStack() as stack:
        config = {"url": store.url, "prefetch": CELERY_PREFETCH, "key": _PEER_KEY}
        environment = os.environ | {"BENCH_CONFIG": json.dumps(config)}
        port = free_port()
        api = ("uvicorn", "benchmarks.peers.celery_api:app", "--port", str(port), "--log-level", "error")
        for program, *arguments in (CELERY_WORKER, (*api, "--timeout-keep-alive", "75")):
            command = [str(PEERS / "bin" / program), *arguments]
            stack.enter_context(
                SupervisedProcess(command, env=environment, folder=folder, out=subprocess.DEVNULL, err=sys.stderr)
            )
        _await_listener(port)
        yield Target(port, _PEER_KEY, "noop")


def _await_listener(port: int) -> None:
    until = time.monotonic() + _START_S
    while time.monotonic() < until:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        time.sleep(0.05)
    raise AssertionError(f"the peer's API did not start within {_START_S:g} s")


def _timed(target: Target, callers: int, n: int) -> Values:
    run(_load(target, callers, 2 * callers), "uvloop")
    used_s, begun = descendants_cpu_s(), time.perf_counter()
    latencies_ms = run(_load(target, callers, n), "uvloop")
    wall_s = time.perf_counter() - begun
    return {
        "per_s": [n / wall_s],
        "p99_ms": [percentile(latencies_ms, 99)],
        "cpu_us": [(descendants_cpu_s() - used_s) * 1e6 / n],
    }


async def _load(target: Target, callers: int, n: int) -> list[float]:
    """Return each task's milliseconds from submit to checked result. A caller has one task in flight at a time."""
    head = f"HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {target.key}\r\n"
    post = f"POST /api/v1/tasks {head}Content-Type: application/json\r\n"
    numbers = iter(range(n))
    latencies_ms: list[float] = []

    async def call(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        async def ask(request: str, status: bytes) -> Any:
            writer.write(request.encode())
            return msgspec.json.decode(await read_answer(reader, status))

        for i in numbers:
            begun = time.perf_counter()
            body = f'{{"handler": "{target.handler}", "arguments": {{"i": {i}}}}}'
            accepted = await ask(f"{post}Content-Length: {len(body)}\r\n\r\n{body}", b"201")
            task = await ask(f"GET /api/v1/tasks/{accepted['id']}?wait=60 {head}\r\n", b"200")
            latencies_ms.append((time.perf_counter() - begun) * MS)
            if task.get("result") != i:
                raise AssertionError(f"expected the result {i}, got {task}")
        writer.close()

    streams = [await asyncio.open_connection("127.0.0.1", target.port) for _ in range(callers)]
    await asyncio.gather(*(call(*stream) for stream in streams))
    return latencies_ms
