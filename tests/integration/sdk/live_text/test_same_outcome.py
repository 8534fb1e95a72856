"""``stream=True`` changes neither a call's result nor how its cost is counted, whatever the server's habits are."""

import json
from contextlib import suppress
from itertools import repeat

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from tests.servers.streaming_service import USAGE
from wsaios import errors

WHOLE_REQUEST = {"url": "/v1/chat/completions", "body": {"messages": [{"role": "user", "content": "tea"}]}}
MESSAGE = {"role": "assistant", "content": "On the way", "refusal": None}
DELTAS = [{"content": "On the "}, {"content": "way"}]


class ChatServer:
    def __init__(self):
        self.message = MESSAGE
        self.deltas = DELTAS
        self.usage = USAGE
        self.stream_usage = USAGE
        self.stream_error = None
        self.late_error = None
        self.stream_reasons = iter(())
        self.streamed = []

    async def answer(self, request):
        wants_stream = (await request.json()).get("stream", False)
        self.streamed.append(wants_stream)
        if wants_stream and self.stream_error:
            return web.json_response({"error": {"message": self.stream_error}}, status=500)
        ending = {"index": 0, "logprobs": None, "finish_reason": "stop", "stop_reason": "END"}
        if not (wants_stream and self.deltas):
            choices = [ending | {"message": self.message}]
            return web.json_response({"object": "chat.completion", "choices": choices, "usage": self.usage})
        chunks = [{"choices": [{"delta": delta}], "obfuscation": "x7"} for delta in self.deltas]
        ending["finish_reason"] = next(self.stream_reasons, "stop")
        last = {"choices": [ending | {"delta": {}}], "usage": self.stream_usage}
        chunks.append({"error": self.late_error} if self.late_error else last)
        events = "".join(f"data: {data}\n\n" for data in [*map(json.dumps, chunks), "[DONE]"])
        return web.Response(text=events, content_type="text/event-stream")


@pytest.fixture
async def server(scheduler):
    chat = ChatServer()
    async with RawTestServer(chat.answer) as running:
        scheduler.add_model("other", base_url=str(running.make_url("/v1")))
        yield chat


async def ask(scheduler, arguments=None, *, stream=True):
    task = await scheduler.submit("ask", {"model": "other", "arguments": arguments, "stream": stream})
    return await task.result(30), (await task.status()).usage


def thought(**fields):
    return {"type": "reasoning.text", "index": 0, **fields}


ENCRYPTED = [{"type": "reasoning.encrypted", "index": 0, "data": data} for data in ("AA", "BB")]
FRAGMENTS = [thought(text="Let ", signature=""), thought(text="me"), thought(signature="S"), thought(text="Next")]


@pytest.mark.parametrize(
    "fields, deltas",
    [
        ({"name": "Bot"}, [delta | {"name": "Bot"} for delta in DELTAS]),
        (
            {"reasoning_details": [thought(text="Let me", signature="S"), thought(text="Next"), *ENCRYPTED]},
            [*({"reasoning_details": [detail]} for detail in FRAGMENTS + ENCRYPTED), *DELTAS],
        ),
        ({"annotations": []}, None),
    ],
    ids=["repeated_name", "signed_reasoning", "ignores_stream"],
)
async def test_the_stored_response_is_the_same(scheduler, server, fields, deltas):
    server.message = MESSAGE | fields
    server.deltas = deltas
    assert await ask(scheduler, WHOLE_REQUEST) == await ask(scheduler, WHOLE_REQUEST, stream=False)
    assert server.streamed == [True, False]


async def test_a_stream_that_is_rejected_with_status_500_is_not_an_outage(scheduler, server):
    server.stream_error = "Cannot use tools with stream"
    assert await ask(scheduler) == await ask(scheduler, stream=False)


async def test_a_stream_that_is_rejected_after_it_has_begun_is_counted_and_not_sent_again(scheduler, server):
    server.late_error = {"code": 400, "message": "the stream was stopped by a filter"}
    task = await scheduler.submit("ask", {"model": "other"}, max_attempts=1)
    with pytest.raises(errors.TaskFailed, match="stopped by a filter"):
        await task.result(30)
    assert server.streamed == [True]
    assert (await task.status()).usage.output_tokens > 0


async def test_a_server_that_counts_only_whole_answers_is_not_streamed_again(scheduler, server):
    server.stream_usage = None
    await ask(scheduler)
    for arguments in (None, WHOLE_REQUEST):
        assert await ask(scheduler, arguments) == await ask(scheduler, arguments, stream=False)


async def test_a_server_that_never_counts_is_still_streamed(scheduler, server):
    server.stream_usage = server.usage = None
    for _ in range(4):
        await ask(scheduler)
    assert server.streamed == [True, False, True, True]


async def test_one_stream_without_counts_does_not_end_streaming(scheduler, server):
    for usage in (USAGE, None, USAGE):
        server.stream_usage = usage
        await ask(scheduler)
    assert all(server.streamed)


@pytest.mark.parametrize("reason", ["abort", "content_filter", None])
async def test_a_first_stream_that_ends_early_does_not_end_streaming(scheduler, server, reason):
    server.stream_usage = None
    server.stream_reasons = iter([reason])
    while len(server.streamed) < 2:
        with suppress(errors.TaskFailed):
            await ask(scheduler)
    assert server.streamed[:2] == [True, True]


async def test_a_server_whose_streams_have_neither_counts_nor_finish_reasons_is_not_streamed_again(scheduler, server):
    server.stream_usage = None
    server.stream_reasons = repeat(None)
    for _ in range(3):
        await ask(scheduler)
    assert server.streamed == [True, True, False]


@pytest.mark.parametrize("earlier", ["unstreamed", "length"])
async def test_any_earlier_finish_reason_gets_a_cut_stream_retried(scheduler, server, earlier):
    server.stream_reasons = iter(["length"])
    await ask(scheduler, {"prompt": "Where?", "params": {"max_tokens": 9}}, stream=earlier != "unstreamed")
    server.stream_usage = None
    server.stream_reasons = iter([None])
    await ask(scheduler)
    assert server.streamed[1:] == [True, True]


async def test_a_server_with_finish_reasons_only_in_whole_responses_costs_one_retry(scheduler, server):
    server.usage = None
    server.stream_usage = None
    server.stream_reasons = repeat(None)
    await ask(scheduler, stream=False)
    for number in range(3):
        result, _ = await ask(scheduler, {"prompt": f"Order {number}?", "params": {"stream": True}})
        assert result == "On the way"
    assert server.streamed == [False, True, True, True, True]


@pytest.mark.parametrize("earlier, state", [("unstreamed", "succeeded"), ("streamed", "failed")])
async def test_a_last_attempt_is_rejected_only_after_a_stream_with_a_finish_reason(scheduler, server, earlier, state):
    await ask(scheduler, stream=earlier == "streamed")
    server.stream_usage = None
    server.stream_reasons = repeat(None)
    task = await scheduler.submit("model/other", {"prompt": "Where?", "params": {"stream": True}}, max_attempts=1)
    with suppress(errors.TaskFailed):
        await task.result()
    assert (await task.status()).state == state


async def test_a_request_whose_stream_is_cut_twice_is_sent_unstreamed(scheduler, server):
    await ask(scheduler)
    server.deltas = DELTAS[:1]
    server.stream_usage = None
    server.stream_reasons = repeat(None)
    result, _ = await ask(scheduler)
    assert result == "On the way"
    assert server.streamed == [True, True, True, False]
