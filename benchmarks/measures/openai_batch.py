"""Measure how much a server's memory grows while it takes a large file through the OpenAI Batch API."""

import json
import time
from pathlib import Path
from typing import Any, Final

import httpx
import psutil

from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job
from benchmarks.measures.service import served
from wsaios import ModelInput

_CHAT: Final = "/v1/chat/completions"
_LINE_BYTES: Final = 4000
_CONFIG: Final = f'[models.echo]\nbackend = "{__name__}:Echo"\nbatch_size = 32\n'


class Echo:
    """A model that answers at once, with a quarter of the prompt."""

    async def generate(self, inputs: list[ModelInput]) -> list[str]:
        """Return the start of each prompt."""
        return [each.text[: _LINE_BYTES // 4] for each in inputs]


def measure(job: Job) -> Values:
    """Upload `n` lines of 4,000 bytes, run them and download the output.

    The growth is the server's peak after that, less its size after a batch of one line.
    """
    folder, n = Path(job.folder), job.number("n")
    (folder / "models.toml").write_text(_CONFIG)
    with served(job, "--config", str(folder / "models.toml")) as client:
        (server,) = (each for each in psutil.Process().children() if "serve" in each.cmdline())
        _run(client, _written(folder / "warm.jsonl", 1), 1)
        before_mib, path = _mib(server.pid, "VmRSS"), _written(folder / "large.jsonl", n)
        begun_s = time.perf_counter()
        _run(client, path, n)
        return {"growth_mib": [_mib(server.pid, "VmHWM") - before_mib], "s": [time.perf_counter() - begun_s]}


def _written(path: Path, n: int) -> Path:
    with path.open("w") as file:
        for number in range(n):
            user = {"role": "user", "content": ""}
            body = {"model": "echo", "messages": [{"role": "system", "content": f"Prompt {number % 10}"}, user]}
            line = {"custom_id": f"line-{number}", "method": "POST", "url": _CHAT, "body": body}
            user["content"] = "x" * (_LINE_BYTES - 1 - len(json.dumps(line)))
            file.write(json.dumps(line) + "\n")
    return path


def _run(client: httpx.Client, path: Path, n: int) -> None:
    with path.open("rb") as content:
        file = _ok(client.post("/v1/files", files={"file": content}, data={"purpose": "batch"}))
    request = {"input_file_id": file["id"], "endpoint": _CHAT, "completion_window": "24h"}
    batch = _ok(client.post("/v1/batches", json=request))
    while batch["status"] in {"validating", "in_progress", "finalizing"}:
        time.sleep(0.2)
        batch = _ok(client.get(f"/v1/batches/{batch['id']}"))
    with client.stream("GET", f"/v1/files/{batch['output_file_id']}/content") as output:
        answered = {json.loads(line)["custom_id"] for line in output.iter_lines()} if output.is_success else ()
    if len(answered) != n:
        raise AssertionError(f"{n} lines were sent, but the output has {len(answered)}: {batch}")


def _ok(response: httpx.Response) -> Any:
    return response.raise_for_status().json()


def _mib(pid: int, field: str) -> float:
    status = dict(line.split(":", 1) for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return int(status[field].split()[0]) / 1024
