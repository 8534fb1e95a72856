"""Measure how much of a server's allowance ``wsaios batch run`` uses, and how many of its calls the server refuses."""

import asyncio
import math
import random
import sys
import time
from pathlib import Path
from typing import Final

from aiohttp import web

from benchmarks.harness.figures import Values
from benchmarks.harness.processes import Job

_LATENCY_S: Final = 0.1
_BURST_S: Final = 1.0
_PROMPT_TOKENS: Final = (50, 350)
_ANSWER_TOKENS: Final = (20, 180)
_MEAN_TOKENS: Final = sum(_PROMPT_TOKENS + _ANSWER_TOKENS) / 2


class _Server:
    """Enforces each per-minute limit with a bucket that holds one second's worth, which is stricter than a window."""

    def __init__(self, per_minute: dict[str, int], *, announces: bool) -> None:
        self._per_s = {unit: amount / 60 for unit, amount in per_minute.items()}
        self._room = {unit: rate * _BURST_S for unit, rate in self._per_s.items()}
        self._headers = {f"x-ratelimit-limit-{unit}": str(amount) for unit, amount in per_minute.items() if announces}
        self._random = random.Random(1)
        self._first_s = self._last_s = 0.0
        self._used = dict.fromkeys(per_minute, 0)
        self.refused = 0

    @property
    def served(self) -> int:
        """The number of calls that were answered."""
        return self._used["requests"]

    def share(self) -> float:
        """Return the used part of what the tighter limit allowed from the first call to the last."""
        span_s = self._last_s - self._first_s + _BURST_S
        return max(self._used[unit] / (rate * span_s) for unit, rate in self._per_s.items())

    async def answer(self, request: web.Request) -> web.Response:
        """Answer a chat request, or refuse it with status 429."""
        read = len((await request.json())["messages"][0]["content"].split())
        written = self._random.randint(*_ANSWER_TOKENS)
        if wait_s := self._take({"requests": 1, "tokens": read + written}):
            self.refused += 1
            headers = {**self._headers, "retry-after-ms": str(math.ceil(wait_s * 1000))}
            return web.json_response({"error": {"message": "Rate limit reached"}}, status=429, headers=headers)
        await asyncio.sleep(_LATENCY_S)
        choice = {"message": {"content": "ok"}, "finish_reason": "stop"}
        usage = {"prompt_tokens": read, "completion_tokens": written}
        return web.json_response({"choices": [choice], "usage": usage}, headers=self._headers)

    def _take(self, costs: dict[str, int]) -> float:
        """Charge a call and return 0, or return the seconds until it would fit."""
        now_s = time.monotonic()
        for unit, rate in self._per_s.items():
            self._room[unit] = min(rate * _BURST_S, self._room[unit] + rate * (now_s - self._last_s))
        self._first_s, self._last_s = self._first_s or now_s, now_s
        wait_s = max((cost - self._room[unit]) / self._per_s[unit] for unit, cost in costs.items())
        if wait_s > 0:
            return wait_s
        for unit, cost in costs.items():
            self._room[unit] -= cost
            self._used[unit] += cost
        return 0.0


def measure(job: Job) -> Values:
    """Run `seconds` worth of rows under `rpm` and `tpm`, known from `source`: flags, headers or 429s."""
    return asyncio.run(_measure(job))


async def _measure(job: Job) -> Values:
    rpm, tpm, source = job.number("rpm"), job.number("tpm"), job.string("source")
    rows = round(min(rpm, tpm / _MEAN_TOKENS) * job.number("seconds") / 60)
    lengths = random.Random(2)
    prompts = "".join(f"{'word ' * lengths.randint(*_PROMPT_TOKENS)}\n" for _ in range(rows))
    await asyncio.to_thread((Path(job.folder) / "rows.csv").write_text, f"prompt\n{prompts}", encoding="utf-8")
    server, app = _Server({"requests": rpm, "tokens": tpm}, announces=source == "headers"), web.Application()
    app.router.add_post("/v1/chat/completions", server.answer)
    runner = web.AppRunner(app, access_log=None)
    await runner.setup()
    try:
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        command = [
            "-m",
            "wsaios",
            "batch",
            "run",
            "rows.csv",
            "--out",
            "out.jsonl",
            "--ledger",
            job.ledger(),
            "--quiet",
        ]
        command += ["--model", "chat", "--base-url", f"http://127.0.0.1:{runner.addresses[0][1]}/v1"]
        command += ["--rpm", str(rpm), "--tpm", str(tpm)] if source == "flags" else []
        status = await (await asyncio.create_subprocess_exec(sys.executable, *command, cwd=job.folder)).wait()
    finally:
        await runner.cleanup()
    if status or server.served != rows:
        raise AssertionError(f"wsaios batch run exited with status {status} after {server.served} of {rows} answers")
    return {"used": [100 * server.share()], "refused": [100 * server.refused / (server.refused + rows)]}
