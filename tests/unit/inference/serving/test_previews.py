"""Which failures of a streamed call use up an attempt, because a part of the answer was paid for."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from wsaios.inference.openai.errors import ApiError, ConnectionDropped, ResponseTimeout
from wsaios.inference.serving.previews import preview_remote
from wsaios.inference.serving.stream_support import StreamSupport
from wsaios.kernel.ports.model import BrokenOffAnswer, ModelInput, ModelOutput

PAID = ModelOutput("On the ")
OUTAGES = {
    "dropped": lambda: ConnectionDropped("the connection ended"),
    "silent": lambda: ResponseTimeout("the server did not answer"),
    "server_error": lambda: ApiError("the server failed", 500, {}, None),
}


async def answer_after(error, paid):
    async def send(_inputs):
        error.paid = paid
        return [error]

    call = SimpleNamespace(attempts=[SimpleNamespace(stream_to=None, must_stream=False)])
    (answer,) = await preview_remote(call, send, StreamSupport("chat", Mock()), [ModelInput("tea")])
    return answer


@pytest.mark.parametrize("outage", OUTAGES)
async def test_an_outage_in_mid_answer_is_a_broken_off_answer_that_was_paid_for(outage):
    answer = await answer_after(OUTAGES[outage](), PAID)
    assert isinstance(answer, BrokenOffAnswer)
    assert answer.paid == PAID


@pytest.mark.parametrize("outage", OUTAGES)
async def test_an_outage_before_the_answer_stays_an_outage(outage):
    error = OUTAGES[outage]()
    assert await answer_after(error, None) is error


def attempt(number):
    return SimpleNamespace(must_stream=True, number=number, last=number == 3)


def test_a_model_whose_streams_have_worked_is_streamed_in_the_last_attempt_too():
    support = StreamSupport("chat", Mock())
    assert not support.should_stream(attempt(3))

    support.note_stream(PAID)
    assert support.should_stream(attempt(3))


def test_an_answer_that_is_too_long_for_a_whole_response_is_streamed_again_or_fails():
    support = StreamSupport("chat", Mock())
    support.note_response(PAID)
    timeout = OUTAGES["silent"]()

    assert support.note_response(timeout) is timeout
    assert support.should_stream(attempt(1))
    assert isinstance(support.note_response(timeout), BrokenOffAnswer)
