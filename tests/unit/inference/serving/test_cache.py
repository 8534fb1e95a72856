"""Equal requests that are in flight together share only an answer that could also be stored."""

import asyncio
from types import SimpleNamespace

import pytest

from wsaios.inference.serving.cache import AnswerCache
from wsaios.kernel.ports.model import ModelInput, ModelOutput

INPUTS = [ModelInput([{"role": "user", "content": "tea"}])]
ATTEMPTS = [SimpleNamespace(tenant="a", batch=0, task=1, started_by=(), fresh=False)]


@pytest.mark.parametrize("finish_reason, expected", [("stop", "first"), ("error", "second"), ("unheard of", "second")])
async def test_a_waiting_request_takes_no_answer_that_may_be_broken_off(finish_reason, expected):
    cache = AnswerCache(lambda: None, lambda: ["model"], ttl_s=60)
    began = asyncio.Event()
    may_finish = asyncio.Event()

    async def call(_inputs):
        if began.is_set():
            return [ModelOutput("second", "stop")]
        began.set()
        await may_finish.wait()
        return [ModelOutput("first", finish_reason)]

    first = asyncio.create_task(cache.answer(call, INPUTS, ATTEMPTS))
    await began.wait()
    may_finish.set()
    (answer,) = await cache.answer(call, INPUTS, ATTEMPTS)
    await first
    assert answer.value == expected
