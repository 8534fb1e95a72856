"""Start the real routers in front of the simulated servers."""

import asyncio
import json
import os
import secrets
import socket
import sys
import tempfile
from collections.abc import AsyncIterator, Iterable, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any, Final

import aiohttp

from benchmarks.harness.processes import BenchmarkFailed
from benchmarks.replicas.server import SLOTS
from benchmarks.replicas.workload import Body

CHAT: Final = "/v1/chat/completions"
_ADMIN_KEY: Final = secrets.token_hex(24)
_START_S: Final = 120


class Router:
    """A running router that has neither tenants nor batches."""

    def __init__(self, http: aiohttp.ClientSession, pid: int) -> None:
        self.pid = pid
        self.http = http

    async def sign_in(self, _tenant: str, /) -> dict[str, str]:
        """Return the headers of a tenant's requests."""
        return {}

    async def submit(self, _rows: Iterable[Body], _headers: dict[str, str], /) -> bool:
        """Submit a batch, and return whether the router takes batches."""
        return False


class _Service(Router):
    async def sign_in(self, tenant: str, /) -> dict[str, str]:
        admin = {"Authorization": f"Bearer {_ADMIN_KEY}"}
        created = await self._post("/api/v1/keys", headers=admin, json={"tenant": tenant, "role": "submitter"})
        return {"Authorization": f"Bearer {created['key']}"}

    async def submit(self, rows: Iterable[Body], headers: dict[str, str], /) -> bool:
        lines = ({"custom_id": f"row-{at}", "method": "POST", "url": CHAT, "body": row} for at, row in enumerate(rows))
        upload = aiohttp.FormData({"purpose": "batch"})
        upload.add_field("file", "\n".join(map(json.dumps, lines)), filename="night.jsonl")
        stored = await self._post("/v1/files", headers=headers, data=upload)
        batch = {"endpoint": CHAT, "input_file_id": stored["id"], "completion_window": "24h"}
        await self._post("/v1/batches", headers=headers, json=batch)
        return True

    async def _post(self, path: str, **request: Any) -> Any:
        async with self.http.post(path, **request) as response:
            return await response.json()


@asynccontextmanager
async def wsaios(balance: str, urls: Sequence[str]) -> AsyncIterator[Router]:
    """Run `wsaios serve` with a quarter of the slots reserved, as the guide advises."""
    config = f'[models.chat]\nbalance = "{balance}"\nonline_reserved = {SLOTS * len(urls) // 4}\n'
    for url in urls:
        config += f'[[models.chat.endpoints]]\nbase_url = "{url}/v1"\nrunning = {SLOTS}\n'
    async with _running([sys.executable, "-m", "wsaios", "serve"], "/readyz", config) as router:
        yield _Service(router.http, router.pid)


@asynccontextmanager
async def vllm_router(python: str, urls: Sequence[str]) -> AsyncIterator[Router]:
    """Run vllm-router with its cache-aware policy and default thresholds."""
    command = [python, "-m", "vllm_router.launch_router", "--policy", "cache_aware", "--worker-urls", *urls]
    command += ["--prometheus-host", "127.0.0.1", "--worker-startup-check-interval", "1"]
    async with _running(command, "/health") as router:
        yield router


@asynccontextmanager
async def _running(command: list[str], probe: str, config: str = "") -> AsyncIterator[Router]:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    with tempfile.TemporaryDirectory() as folder, tempfile.TemporaryFile("w+") as log:
        await asyncio.to_thread(Path(folder, "wsaios.toml").write_text, config)
        environment = {name: os.environ.get(name, "") for name in ("PATH", "PYTHONPATH")}
        environment |= {"HOME": folder, "WSAIOS_API_KEY": _ADMIN_KEY}
        process = await asyncio.create_subprocess_exec(
            *command, "--host", "127.0.0.1", "--port", str(port), cwd=folder, env=environment, stdout=log, stderr=log
        )
        connector = aiohttp.TCPConnector(limit=0, keepalive_timeout=2)
        try:
            async with aiohttp.ClientSession(
                f"http://127.0.0.1:{port}", connector=connector, raise_for_status=True
            ) as http:
                async with asyncio.timeout(_START_S):
                    while not await _answers(http, probe):
                        if process.returncode is not None:
                            log.seek(0)
                            raise BenchmarkFailed(f"the router did not start:\n{log.read()}")
                        await asyncio.sleep(0.2)
                yield Router(http, process.pid)
        finally:
            with suppress(ProcessLookupError):
                process.kill()
            await process.wait()


async def _answers(http: aiohttp.ClientSession, path: str) -> bool:
    try:
        async with http.get(path):
            return True
    except aiohttp.ClientError:
        return False
