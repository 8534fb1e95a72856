"""Measure online chat calls and a batch of the OpenAI API on one model, apart and together.

The models only take time, as a GPU or a provider would, so the figures show the cost of scheduling.
"""

import asyncio
import json
import random
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, Final

import httpx

from benchmarks.harness.figures import MS, Values
from benchmarks.harness.processes import Job
from benchmarks.measures.service import served
from wsaios import ModelInput

_CALL_S: Final = {"local": 0.010, "server": 0.040}
_ROW_S: Final = 0.001
_SETTINGS: Final = {"local": {"batch_size": 32}, "server": {"batch_size": 1, "running": 32, "online_reserved": 4}}
_GAP_S: Final = 0.08
"""The mean pause of the one online caller between calls."""
_POLL_S: Final = 0.1
_CHAT: Final = "/v1/chat/completions"
_BODY: Final = {"model": "timed", "messages": [{"role": "user", "content": "Hello"}]}


class TimedModel:
    """Takes a fixed time for each call and each row."""

    def __init__(self, call_s: float) -> None:
        self._call_s = call_s

    async def generate(self, inputs: Sequence[ModelInput]) -> list[str]:
        """Return the prompts."""
        await asyncio.sleep(self._call_s + _ROW_S * len(inputs))
        return [given.text for given in inputs]


def measure(job: Job) -> Values:
    """Time online calls on the idle model, a batch of `n` rows alone, and both together."""
    kind, rows = job.string("kind"), job.number("n")
    config = Path(job.folder) / "wsaios.toml"
    lines = [f'[models.timed]\nbackend = "{__name__}:TimedModel"\noptions.call_s = {_CALL_S[kind]}']
    config.write_text("\n".join([*lines, *(f"{name} = {value}" for name, value in _SETTINGS[kind].items())]))
    with served(job, "--config", str(config)) as client, ThreadPoolExecutor(1) as thread:
        content = "".join(
            json.dumps({"custom_id": str(row), "method": "POST", "url": _CHAT, "body": _BODY}) + "\n"
            for row in range(rows)
        )
        file = _json(client.post("/v1/files", files={"file": ("rows.jsonl", content)}, data={"purpose": "batch"}))["id"]
        _json(client.post(_CHAT, json=_BODY))
        alone_s = _run_batch(client, file, rows)
        until_s = time.perf_counter() + alone_s
        idle_ms = _p99_ms(client, lambda: time.perf_counter() > until_s)
        batch = thread.submit(_run_batch, client, file, rows)
        busy_ms = _p99_ms(client, batch.done)
    step_ms = (_CALL_S[kind] + _ROW_S * _SETTINGS[kind]["batch_size"]) * MS
    return {
        "p99_ms": [busy_ms],
        "allowed_ms": [idle_ms + step_ms],
        "per_s": [rows / batch.result()],
        "alone_per_s": [rows / alone_s],
    }


def _run_batch(client: httpx.Client, file: str, rows: int) -> float:
    """Return the seconds from creating a batch until its output file exists."""
    begun = time.perf_counter()
    request = {"input_file_id": file, "endpoint": _CHAT, "completion_window": "24h"}
    batch = _json(client.post("/v1/batches", json=request))
    while batch["status"] in {"validating", "in_progress", "finalizing"}:
        time.sleep(_POLL_S)
        batch = _json(client.get(f"/v1/batches/{batch['id']}"))
    if batch["request_counts"]["completed"] != rows:
        raise AssertionError(f"the batch did not complete: {batch}")
    return time.perf_counter() - begun


def _p99_ms(client: httpx.Client, done: Callable[[], bool]) -> float:
    rng, times_s = random.Random(1), list[float]()
    while not (times_s and done()):
        time.sleep(rng.uniform(0, 2 * _GAP_S))
        begun = time.perf_counter()
        _json(client.post(_CHAT, json=_BODY))
        times_s.append(time.perf_counter() - begun)
    return sorted(times_s)[len(times_s) * 99 // 100] * MS


def _json(response: httpx.Response) -> Any:
    return response.raise_for_status().json()
