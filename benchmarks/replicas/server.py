"""A simulated model server with continuous batching and a prefix cache. Its speeds are assumed, not measured."""

import asyncio
from array import array
from collections import OrderedDict, deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec
from aiohttp import web

from benchmarks.replicas.clock import TICK_S, Clock

SLOTS: Final = 16
TOKEN_CHARS: Final = 4
_MEMORY_TOKENS: Final = 400_000
_PAGE_TOKENS: Final = 128
_READ_TOKENS_PER_S: Final = 10_000
_MAX_READING_SHARE: Final = 0.9
"""While prompts are read, the other requests get only the rest of the time."""
_TOKEN_S: Final = 0.015
_TOKEN_S_PER_CONTEXT_TOKEN: Final = 40e-9


@dataclass(eq=False)
class Generation:
    """One request. `pages` has a digest of its prompt up to the end of each page of the cache."""

    tenant: str
    pages: list[int]
    prompt_tokens: int
    unwritten_tokens: float
    cached_tokens: int = 0
    unread_tokens: float = 0
    ended_s: float = 0
    has_begun: asyncio.Event = field(default_factory=asyncio.Event)
    has_ended: asyncio.Event = field(default_factory=asyncio.Event)


class SimulatedServer:
    """Serves requests in the order of their arrival, as far as its slots and memory allow."""

    def __init__(self, clock: Clock, speed: float) -> None:
        self.finished: list[Generation] = []
        self.has_requests = asyncio.Event()
        self._clock = clock
        self._speed = speed
        self._waiting: deque[Generation] = deque()
        self._active: list[Generation] = []
        self._cache: OrderedDict[int, None] = OrderedDict()

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[str]:
        """Listen on a free port of 127.0.0.1, and yield the URL."""
        app = web.Application(client_max_size=1 << 24)
        app.router.add_post("/v1/chat/completions", self._chat)
        app.router.add_post("/v1/chat/completions/render", _tokenize)
        app.router.add_get("/{path:.*}", _describe)
        runner = web.AppRunner(app, access_log=None, shutdown_timeout=0.1)
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        working = asyncio.create_task(self._work())
        try:
            yield f"http://127.0.0.1:{runner.addresses[0][1]}"
        finally:
            working.cancel()
            await runner.cleanup()

    async def _work(self) -> None:
        work_s = TICK_S * self._speed
        while True:
            await self._clock.sleep(TICK_S)
            reading_s = self._read_prompts(work_s * _MAX_READING_SHARE)
            self._write_answers(work_s - reading_s)

    def _read_prompts(self, available_s: float) -> float:
        """Read one prompt after another, and return the time that this took."""
        tokens_left = available_s * _READ_TOKENS_PER_S
        while tokens_left and ((self._active and not self._active[-1].has_begun.is_set()) or self._admit()):
            generation = self._active[-1]
            tokens = min(tokens_left, generation.unread_tokens)
            tokens_left -= tokens
            generation.unread_tokens -= tokens
            if not generation.unread_tokens:
                generation.has_begun.set()
        return available_s - tokens_left / _READ_TOKENS_PER_S

    def _admit(self) -> bool:
        """Start the oldest waiting request if it fits. Its pages displace the least recently used of ended requests."""
        if not self._waiting or len(self._active) == SLOTS:
            return False
        generation = self._waiting[0]
        in_use = set(generation.pages).union(*(active.pages for active in self._active))
        max_pages = _MEMORY_TOKENS // _PAGE_TOKENS
        if len(in_use) > max_pages:
            return False
        generation.cached_tokens = _PAGE_TOKENS * sum(page in self._cache for page in generation.pages)
        generation.unread_tokens = generation.prompt_tokens - generation.cached_tokens
        self._active.append(self._waiting.popleft())
        self._cache.update(dict.fromkeys(generation.pages))
        while len(self._cache) > max_pages:
            page, _ = self._cache.popitem(last=False)
            if page in in_use:
                self._cache[page] = None
        return True

    def _write_answers(self, available_s: float) -> None:
        writing = [generation for generation in self._active if generation.has_begun.is_set()]
        token_s = _TOKEN_S + _TOKEN_S_PER_CONTEXT_TOKEN * sum(generation.prompt_tokens for generation in writing)
        for generation in writing:
            generation.unwritten_tokens -= available_s / token_s
            if generation.unwritten_tokens <= 0:
                self._active.remove(generation)
                for page in reversed(generation.pages):
                    self._cache.move_to_end(page)
                generation.ended_s = self._clock.now_s()
                generation.has_ended.set()
                self.finished.append(generation)

    async def _chat(self, request: web.Request) -> web.StreamResponse:
        body = msgspec.json.decode(await request.read())
        prompt = _prompt_in(body)
        generation = Generation(body["user"], _pages_of(prompt), len(prompt) // TOKEN_CHARS, body["max_tokens"])
        usage = {"prompt_tokens": generation.prompt_tokens, "completion_tokens": body["max_tokens"]}
        answer = {"role": "assistant", "content": "Done."}
        self._waiting.append(generation)
        self.has_requests.set()
        if not body.get("stream"):
            await generation.has_ended.wait()
            return web.json_response(_completion(usage, message=answer, finish_reason="stop"))
        stream = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        with suppress(ConnectionError):
            await stream.prepare(request)
            await generation.has_begun.wait()
            await stream.write(b"data: %b\n\n" % msgspec.json.encode(_completion(None, delta=answer)))
            await generation.has_ended.wait()
            last = msgspec.json.encode(_completion(usage, delta={}, finish_reason="stop"))
            await stream.write_eof(b"data: %b\n\ndata: [DONE]\n\n" % last)
        return stream


def _completion(usage: object, **choice: object) -> dict[str, object]:
    return {"id": "simulated", "model": "chat", "choices": [{"index": 0, **choice}], "usage": usage}


def _prompt_in(body: dict[str, Any]) -> str:
    return "".join(message["content"] for message in body["messages"])


def _pages_of(prompt: str) -> list[int]:
    page_chars = _PAGE_TOKENS * TOKEN_CHARS
    digests = [0]
    for end in range(page_chars, len(prompt), page_chars):
        digests.append(hash((digests[-1], prompt[end - page_chars : end])))
    return digests[1:]


async def _tokenize(request: web.Request) -> web.Response:
    """Return a prompt's token ids, by which vllm-router compares prompts. Each token is four hexadecimal digits."""
    tokens = array("H", bytes.fromhex(_prompt_in(msgspec.json.decode(await request.read()))))
    return web.json_response(body=msgspec.json.encode({"token_ids": tokens.tolist()}))


async def _describe(_: web.Request) -> web.Response:
    return web.json_response({"data": [{"id": "chat", "owned_by": "vllm"}], "served_model_name": "chat"})
