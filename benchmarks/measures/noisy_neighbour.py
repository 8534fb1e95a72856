"""Measure one tenant's chat calls and small batches while another does each heavy thing that the service bounds."""

import asyncio
import math
import multiprocessing
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, Final

import aiohttp
import httpx
import psutil

from benchmarks.harness.chat_server import chat_server
from benchmarks.harness.figures import MIB, MS, Values
from benchmarks.harness.processes import Job
from benchmarks.measures.heavy_requests import HEAVY, Neighbour, ordinary_batch
from benchmarks.measures.service import served
from wsaios import ModelInput

_SHORTEST_SPAN_S: Final = 0.5
_SAMPLE_S: Final = 0.05
_CHAT: Final = {"model": "chat", "messages": [{"role": "user", "content": "The tea was great"}]}
_BATCH: Final = {"handler": "model/chat", "rows": [{"prompt": "The tea was great"}] * 3}
_QUOTAS: Final = "[access.quotas.a]\nwaiting = 200_000\nstored_bytes = 1_000_000_000\nrunning = 16\n"
Call = tuple[float, float, bool]
"""When a call was due, how many seconds it took, and whether it succeeded."""


class Parrot:
    """A model that answers with the first line of its prompt, so that a caller chooses the answer."""

    async def generate(self, inputs: list[ModelInput]) -> list[str]:
        """Return the first line of each conversation."""
        return [str(each.messages[0]["content"]).partition("\n")[0] for each in inputs]


async def count(text: str = "") -> int:
    """Return the length of a text."""
    return len(text)


def measure(job: Job) -> Values:
    """Let tenant A run an ordinary batch and then each heavy thing, at `percent` of its full size.

    Tenant B's calls are due at a fixed rate, and their time counts from then, so a stall shows in every call that it
    delays. The memory is that of the server and its helper processes, against the end of the ordinary batch.
    """
    config = Path(job.folder) / "wsaios.toml"
    os.environ["NO_PROXY"] = os.environ["no_proxy"] = "127.0.0.1"
    spans: dict[str, tuple[float, float]] = {}
    with chat_server(20) as url:
        models = f'[models.chat]\nbase_url = "{url}"\nrunning = 64\n[models.parrot]\nbackend = "{__name__}:Parrot"\n'
        config.write_text(models + _QUOTAS)
        with served(job, "--config", str(config), "--handler", f"{__name__}:count") as admin:
            (server,) = (each for each in psutil.Process().children() if "serve" in each.cmdline())
            keys = [
                admin.post("/api/v1/keys", json={"tenant": name, "role": "operator"}).json()["key"] for name in "ab"
            ]
            address = str(admin.base_url)
            with _client(address, keys[0]) as client:
                neighbour = Neighbour(client, f"{__name__}:count", job.number("percent") / 100)
                neighbour.warm_up()
                with _calling(address, keys[1], server.pid, job.number("calls_per_s")) as (calls, memory):
                    for name, work in {"ordinary": ordinary_batch, **HEAVY}.items():
                        began_s = time.monotonic()
                        work(neighbour)
                        spans[name] = began_s, time.monotonic()
    values = {f"{name}_p99_ms": [_p99_ms(calls, *span)] for name, span in spans.items()}
    heavy_s = spans["ordinary"][1]
    before = next(size for at_s, size in memory if at_s >= heavy_s)
    return values | {
        "p99_ms": [_p99_ms(calls, heavy_s, math.inf)],
        "errors": [sum(not succeeded for _, _, succeeded in calls)],
        "growth_mib": [(max(size for at_s, size in memory if at_s >= heavy_s) - before) / MIB],
    }


def _p99_ms(calls: list[Call], from_s: float, until_s: float) -> float:
    """Return the p99 of the calls that were due in a span, or just after it if it is short."""
    until_s = max(until_s, from_s + _SHORTEST_SPAN_S)
    times_s = sorted(took_s for due_s, took_s, _ in calls if from_s <= due_s <= until_s)
    return times_s[math.ceil(0.99 * len(times_s)) - 1] * MS


def _client(address: str, key: str) -> httpx.Client:
    headers = {"Authorization": f"Bearer {key}"}
    return httpx.Client(base_url=f"{address.rstrip('/')}/api/v1", headers=headers, timeout=120, trust_env=False)


@contextmanager
def _calling(
    address: str, key: str, server_pid: int, calls_per_s: int
) -> Iterator[tuple[list[Call], list[tuple[float, int]]]]:
    """Run tenant B in a process of its own. The lists of its calls and of the server's memory are filled at the end."""
    context = multiprocessing.get_context("spawn")
    ours, theirs = context.Pipe()
    process = context.Process(target=_tenant_b, args=(address, key, server_pid, calls_per_s, theirs), daemon=True)
    process.start()
    theirs.close()
    calls: list[Call] = []
    memory: list[tuple[float, int]] = []
    try:
        ours.recv()
        yield calls, memory
        time.sleep(_SHORTEST_SPAN_S)
        ours.send(time.monotonic())
        calls[:], memory[:] = ours.recv()
    finally:
        process.kill()
        process.join()


def _tenant_b(address: str, key: str, server_pid: int, calls_per_s: int, parent: Connection) -> None:
    calls: list[Call] = []
    memory: list[tuple[float, int]] = []

    async def ask(http: aiohttp.ClientSession, path: str, body: object = None) -> Any:
        async with http.request("GET" if body is None else "POST", path, json=body, raise_for_status=True) as answer:
            return await answer.json()

    async def call(http: aiohttp.ClientSession, number: int, due_s: float) -> None:
        try:
            if number % 4:
                succeeded = bool((await ask(http, "/v1/chat/completions", _CHAT))["choices"])
            else:
                url = (await ask(http, "/api/v1/batches", _BATCH))["url"]
                succeeded = (await ask(http, f"{url}?wait=60"))["ended"] == {"succeeded": 3}
        except aiohttp.ClientError, TimeoutError:
            succeeded = False
        calls.append((due_s, time.monotonic() - due_s, succeeded))

    async def main() -> None:
        headers, server = {"Authorization": f"Bearer {key}"}, psutil.Process(server_pid)
        async with aiohttp.ClientSession(address, headers=headers) as http, asyncio.TaskGroup() as group:
            await asyncio.gather(*(call(http, number, 0) for number in range(4)))
            number, began_s, until_s = 0, time.monotonic(), math.inf
            parent.send(None)
            while (due_s := began_s + number / calls_per_s) < until_s:
                await asyncio.sleep(due_s - time.monotonic())
                group.create_task(call(http, number, due_s))
                if not memory or time.monotonic() - memory[-1][0] >= _SAMPLE_S:
                    memory.append((time.monotonic(), _memory_bytes(server)))
                until_s = parent.recv() if parent.poll() else until_s
                number += 1

    asyncio.run(main())
    parent.send((calls, memory))


def _memory_bytes(server: psutil.Process) -> int:
    """Return the resident memory of the server and its children. psutil would read all processes to find those."""
    size_bytes = int(server.memory_info().rss)
    for children in Path(f"/proc/{server.pid}/task").glob("*/children"):
        try:
            size_bytes += sum(psutil.Process(int(pid)).memory_info().rss for pid in children.read_text().split())
        except OSError, psutil.Error:
            continue
    return size_bytes
