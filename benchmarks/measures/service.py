"""Measure durable ``POST /api/v1/tasks`` against ``GET /healthz``, an empty route of the same `wsaios serve`."""

import asyncio
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

import httpx

from benchmarks.harness.figures import Values
from benchmarks.harness.loops import run
from benchmarks.harness.processes import Job

_ADMIN_KEY: Final = "the-admin-key-of-the-benchmark-0123456789"
HANDLER: Final = "benchmarks.measures.throughput:noop"
TASK: Final = f'{{"handler": "{HANDLER}", "arguments": {{"i": 1}}}}'
_ROUNDS: Final = 4
_POLL_S: Final = 0.05
_LENGTH: Final = re.compile(rb"content-length: (\d+)")


def measure(job: Job) -> Values:
    """Send `n` requests to each route over `connections` connections, in alternating rounds.

    The tasks run while the requests arrive, and the caller is a submitter of an ordinary tenant.
    """
    with served(job, "--handler", HANDLER) as admin:
        key = submitter_key(admin)
        empty = http_request("GET /healthz", key)
        post = http_request("POST /api/v1/tasks", key, TASK)
        connections = job.number("connections")
        each = max(1, job.number("n") // _ROUNDS // connections)
        seconds = {empty: 0.0, post: 0.0}
        for number in range(1 + _ROUNDS):
            for request, status in ((empty, b"200"), (post, b"201")):
                taken_s = run(load(admin.base_url.port or 0, request, status, connections, each), "uvloop")
                seconds[request] += taken_s if number else 0.0
        overview = admin.get("/api/v1/overview").json()
    stored, sent = sum(overview["live"].values()) + sum(overview["ended"].values()), connections * each
    if stored != sent * (1 + _ROUNDS):
        raise AssertionError(f"{sent * (1 + _ROUNDS)} tasks were acknowledged, but the ledger has {stored}")
    return {"per_s": [sent * _ROUNDS / seconds[post]], "empty_per_s": [sent * _ROUNDS / seconds[empty]]}


@contextmanager
def served(job: Job, *arguments: str, launcher: Sequence[str] = (sys.executable, "-m")) -> Iterator[httpx.Client]:
    """Run `wsaios serve` on the job's ledger, and yield a client with an admin key."""
    command = [*launcher, "wsaios", "serve", "--port", "0", "--ledger", job.ledger(), *arguments]
    environment = os.environ | {"WSAIOS_API_KEY": _ADMIN_KEY}
    with subprocess.Popen(command, env=environment, stderr=subprocess.PIPE, text=True) as server:
        try:
            line = server.stderr.readline() if server.stderr else ""
            address = re.search(r"http://\S+", line)
            if address is None:
                raise AssertionError(f"the server did not start: {line}")
            headers = {"Authorization": f"Bearer {_ADMIN_KEY}"}
            with httpx.Client(base_url=address[0], headers=headers, timeout=60, trust_env=False) as client:
                yield client
        finally:
            server.terminate()


def submitter_key(admin: httpx.Client) -> str:
    """Create and return the key of a submitter of an ordinary tenant."""
    return str(admin.post("/api/v1/keys", json={"tenant": "bench", "role": "submitter"}).json()["key"])


def finish_work(http: httpx.Client, collection: str, body: object, key: str) -> None:
    """Submit to ``tasks`` or ``runs`` with this key, and wait until the work has succeeded."""
    headers = {"Authorization": f"Bearer {key}"}
    accepted = http.post(f"/api/v1/{collection}", json=body, headers=headers).raise_for_status().json()
    status = http.get(accepted["url"], params={"wait": 50}, headers=headers).raise_for_status().json()
    if status["state"] != "succeeded":
        raise AssertionError(f"the work has not succeeded: {status}")


def metric(admin: httpx.Client, name: str) -> float:
    """Return the value of a metric that has no labels."""
    lines = admin.get("/metrics").raise_for_status().text.splitlines()
    return next(float(line.split()[1]) for line in lines if line.startswith(f"{name} "))


def wait_for_tasks(admin: httpx.Client, acknowledged: int) -> None:
    """Wait until no task is unfinished, and check that as many have succeeded as were acknowledged."""
    while True:
        time.sleep(_POLL_S)
        overview = admin.get("/api/v1/overview").json()
        if not any(overview["live"].values()) and not overview["runs"].get("running"):
            break
    if overview["ended"].get("succeeded") != acknowledged:
        raise AssertionError(f"{acknowledged} tasks were acknowledged, but the ledger has {overview['ended']}")


def http_request(route: str, key: str, body: str = "") -> bytes:
    """Return the bytes of a request for a `route` such as ``GET /healthz``."""
    length = f"Content-Length: {len(body)}\r\n" if body else ""
    return f"{route} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {key}\r\n{length}\r\n{body}".encode()


async def read_answer(reader: asyncio.StreamReader, status: bytes) -> bytes:
    """Read one HTTP response, check its status, and return its body."""
    head = await reader.readuntil(b"\r\n\r\n")
    length = _LENGTH.search(head)
    if length is None or head[9:12] != status:
        raise AssertionError(f"expected status {status.decode()}, got {head!r}")
    return await reader.readexactly(int(length[1]))


async def load(port: int, request: bytes, status: bytes, connections: int, each: int) -> float:
    """Return the seconds that `each` requests on every connection take. An HTTP library would be the bottleneck."""

    async def send(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        for _ in range(each):
            writer.write(request)
            await read_answer(reader, status)
        writer.close()

    streams = [await asyncio.open_connection("127.0.0.1", port) for _ in range(connections)]
    begun = time.perf_counter()
    await asyncio.gather(*(send(*stream) for stream in streams))
    return time.perf_counter() - begun
