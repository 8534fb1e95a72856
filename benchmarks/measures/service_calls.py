"""Measure each kind of call to one `wsaios serve`, over REST and gRPC: its rate, its p99 and the leader's CPU time."""

import asyncio
import json
import os
import socket
import time
from collections import defaultdict
from typing import Any, Final

import grpc
import httpx

from benchmarks.harness.cpu_time import process_cpu_s, tree
from benchmarks.harness.figures import Values, percentile
from benchmarks.harness.loops import run
from benchmarks.harness.processes import Job
from benchmarks.measures.service import HANDLER, TASK, http_request, read_answer, served, submitter_key, wait_for_tasks
from wsaios.rpc.v1 import workflow_pb2, workflow_pb2_grpc

_KINDS: Final = ("empty", "task", "wait", "run", "grpc_task", "grpc_wait")
_ROUNDS: Final = 4
_WAIT_S: Final = 60
_WORKFLOW: Final = {
    "name": "flow",
    "input": {"i": {"type": "integer"}},
    "steps": [{"id": "only", "handler": HANDLER, "args": {"i": "${input.i}"}}],
    "output": "${steps.only.result}",
}


class _Caller:
    """Has a method for each of `_KINDS`. It has its own HTTP connection, and shares a gRPC channel."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, stub: Any, key: str) -> None:
        self._reader = reader
        self._writer = writer
        self._stub = stub
        self._key = key
        self._metadata = [("authorization", f"Bearer {key}")]

    async def repeat(self, kind: str, times: int) -> list[float]:
        """Make these calls one after another, disconnect, and return the seconds that each took."""
        latencies_s = []
        for _ in range(times):
            begun_s = time.perf_counter()
            await getattr(self, kind)()
            latencies_s.append(time.perf_counter() - begun_s)
        self._writer.close()
        return latencies_s

    async def empty(self) -> None:
        await self._ask("GET /healthz")

    async def task(self) -> str:
        return str((await self._ask("POST /api/v1/tasks", TASK))["url"])

    async def wait(self) -> None:
        task = await self._ask(f"GET {await self.task()}?wait={_WAIT_S}")
        if task["state"] != "succeeded":
            raise AssertionError(f"the task has not succeeded: {task}")

    async def run(self) -> None:
        await self._ask("POST /api/v1/runs", '{"workflow": "flow", "input": {"i": 1}}')

    async def grpc_task(self) -> str:
        request = workflow_pb2.SubmitRequest(handler=HANDLER, arguments_json='{"i": 1}')
        return str((await self._stub.Submit(request, metadata=self._metadata)).task_id)

    async def grpc_wait(self) -> None:
        request = workflow_pb2.GetRequest(task_id=await self.grpc_task(), wait_s=_WAIT_S)
        task = await self._stub.Get(request, metadata=self._metadata)
        if not task.result_json:
            raise AssertionError(f"the task has no result: {task}")

    async def _ask(self, route: str, body: str = "") -> Any:
        self._writer.write(http_request(route, self._key, body))
        return json.loads(await read_answer(self._reader, b"201" if body else b"200"))


def measure(job: Job) -> Values:
    """Make `n` calls of each kind from `connections` callers, in alternating rounds. CPU time includes the tasks."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        grpc_port = free.getsockname()[1]
    earlier_pids = set(tree(os.getpid()))
    with served(job, "--handler", HANDLER, "--grpc-port", str(grpc_port)) as admin:
        leader_pid = next(pid for pid in tree(os.getpid()) if pid not in earlier_pids)
        admin.post("/api/v1/workflows", json=_WORKFLOW).raise_for_status()
        return run(_measure_rounds(job, admin, grpc_port, leader_pid), "uvloop")


async def _measure_rounds(job: Job, admin: httpx.Client, grpc_port: int, leader_pid: int) -> Values:
    key = submitter_key(admin)
    connections = job.number("connections")
    times = max(1, job.number("n") // _ROUNDS // connections)
    cpu_s = defaultdict[str, float](float)
    wall_s = defaultdict[str, float](float)
    latencies_s = defaultdict[str, list[float]](list)
    tasks = 0
    async with grpc.aio.insecure_channel(f"127.0.0.1:{grpc_port}", [("grpc.enable_http_proxy", 0)]) as channel:
        stub = workflow_pb2_grpc.WorkflowServiceStub(channel)
        for number, kind in enumerate(_KINDS * (1 + _ROUNDS)):
            is_warm_up = number < len(_KINDS)
            streams = [await asyncio.open_connection("127.0.0.1", admin.base_url.port) for _ in range(connections)]
            callers = [_Caller(reader, writer, stub, key) for reader, writer in streams]
            await asyncio.gather(*(caller.empty() for caller in callers))
            cpu_before_s = process_cpu_s(leader_pid)
            begun_s = time.perf_counter()
            by_caller = await asyncio.gather(*(caller.repeat(kind, 1 if is_warm_up else times) for caller in callers))
            taken_s = time.perf_counter() - begun_s
            if kind != "empty":
                tasks += sum(map(len, by_caller))
                wait_for_tasks(admin, tasks)
            if not is_warm_up:
                cpu_s[kind] += process_cpu_s(leader_pid) - cpu_before_s
                wall_s[kind] += taken_s
                latencies_s[kind] += (latency_s for own in by_caller for latency_s in own)
    values: Values = {}
    for kind, measured_s in latencies_s.items():
        values[f"{kind}_us"] = [cpu_s[kind] * 1e6 / len(measured_s)]
        values[f"{kind}_per_s"] = [len(measured_s) / wall_s[kind]]
        values[f"{kind}_p99_ms"] = [percentile(measured_s, 99) * 1e3]
    return values
