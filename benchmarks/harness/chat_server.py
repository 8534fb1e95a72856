"""A chat endpoint on 127.0.0.1 that answers every request after a fixed delay, at little cost in CPU time.

A streamed answer has the request's ``max_tokens`` tokens, each after that delay. A request that offers the tool
``look_up`` gets a call of it, unless it has a tool's result already.
"""

import asyncio
import json
import re
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, cast

from benchmarks.harness.loops import run
from benchmarks.harness.processes import exit_with_parent

ANSWER: Final = "positive"


def _response(message: dict[str, object], finish_reason: str) -> bytes:
    completion = {
        "id": "chatcmpl-0",
        "object": "chat.completion",
        "created": 0,
        "model": "gpt-4o-mini",
        "choices": [{"index": 0, "message": {"role": "assistant", **message}, "finish_reason": finish_reason}],
        "usage": {"prompt_tokens": 20, "completion_tokens": 1, "total_tokens": 21},
    }
    body = json.dumps(completion).encode()
    return b"HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n%b" % (len(body), body)


_RESPONSE: Final = _response({"content": ANSWER}, "stop")
_CALL: Final = {"id": "call_0", "type": "function", "function": {"name": "look_up", "arguments": '{"order": "A17"}'}}
_TOOL_CALL_RESPONSE: Final = _response({"content": None, "tool_calls": [_CALL]}, "tool_calls")
TOKEN: Final = " word"  # noqa: S105  # a piece of an answer
TIMESTAMPS: Final = "timestamps"
"""The name of a model whose tokens are the monotonic times at which they were sent."""
_STREAM_HEAD: Final = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\ntransfer-encoding: chunked\r\n\r\n"
_STREAMED: Final = re.compile(rb'"stream": *true')
_LENGTH: Final = re.compile(rb"content-length: *(\d+)", re.IGNORECASE)


def _http_chunk(data: bytes) -> bytes:
    return b"%x\r\n%b\r\n" % (len(data), data)


def _event(delta: dict[str, str], finish_reason: str | None = None, **fields: object) -> bytes:
    choice = {"index": 0, "delta": delta, "logprobs": None, "finish_reason": finish_reason}
    shared = {"id": "chatcmpl-0", "object": "chat.completion.chunk", "created": 1_700_000_000, "model": "gpt-4o-mini"}
    return _http_chunk(b"data: %b\n\n" % json.dumps(shared | {"choices": [choice]} | fields).encode())


_TOKEN_EVENT: Final = _event({"content": TOKEN})


@contextmanager
def chat_server(latency_ms: int) -> Iterator[str]:
    """Run the server in a process of its own, and yield its base URL."""
    command = [sys.executable, "-m", __name__, str(latency_ms)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        yield f"http://127.0.0.1:{int(process.stdout.readline())}/v1"


class _Connection(asyncio.Protocol):
    def __init__(self, latency_s: float) -> None:
        self._latency_s = latency_s
        self._received = b""
        self._sends_times = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        self._received += data
        head, blank, body = self._received.partition(b"\r\n\r\n")
        length = _LENGTH.search(head)
        if blank and len(body) >= (int(length[1]) if length else 0):
            self._received = b""
            loop = asyncio.get_running_loop()
            if _STREAMED.search(body):
                self._transport.write(_STREAM_HEAD + _event({"role": "assistant", "content": ""}))
                request = json.loads(body)
                self._sends_times = request.get("model") == TIMESTAMPS
                self._stream(loop.time(), 0, request["max_tokens"])
            else:
                calls_tool = b'"look_up"' in body and b'"tool_call_id"' not in body
                loop.call_later(self._latency_s, self._answer, _TOOL_CALL_RESPONSE if calls_tool else _RESPONSE)

    def _stream(self, begun_s: float, sent: int, tokens: int) -> None:
        if self._transport.is_closing():
            return
        if sent:
            self._transport.write(
                _event({"content": f"{time.monotonic():.4f} "}) if self._sends_times else _TOKEN_EVENT
            )
        if sent < tokens:
            # The times count from the start, so that delays do not add up.
            due_s = begun_s + (sent + 1) * self._latency_s
            asyncio.get_running_loop().call_at(due_s, self._stream, begun_s, sent + 1, tokens)
        else:
            last = _event({}, "stop", usage={"prompt_tokens": 20, "completion_tokens": tokens})
            self._transport.write(last + _http_chunk(b"data: [DONE]\n\n") + _http_chunk(b""))

    def _answer(self, response: bytes) -> None:
        if not self._transport.is_closing():
            self._transport.write(response)


async def _serve(latency_s: float) -> None:
    loop = asyncio.get_running_loop()
    server = await loop.create_server(lambda: _Connection(latency_s), "127.0.0.1", 0, backlog=4096)
    print(server.sockets[0].getsockname()[1], flush=True)
    await server.serve_forever()


if __name__ == "__main__":
    threading.Thread(target=exit_with_parent, daemon=True).start()
    run(_serve(int(sys.argv[1]) / 1000), "uvloop")
