"""The empty chunks that open a stream."""

import asyncio

import pytest

from wsaios.inference.endpoints.stream_start import StreamStart


@pytest.mark.parametrize("opening", [{"choices": [{"delta": {"role": "assistant"}}]}, {"type": "response.created"}])
async def test_an_opening_is_held_only_for_a_time(opening):
    delivered = asyncio.Queue()
    start = StreamStart(delivered.put_nowait, 0.001)
    start.write(opening)
    assert delivered.empty()
    assert not start.has_begun()
    assert await delivered.get() == opening
    assert start.has_begun()
