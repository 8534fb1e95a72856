"""A failure of the provider fails no row, whatever form it takes and whenever it begins."""

import pytest

from tests.acceptance.model_service import Reply, chat, error, events
from tests.integration.models.backend import ask, loaded, question
from wsaios.engines.provider.classify import cause_of
from wsaios.kernel.ports.engine import Cause
from wsaios.kernel.ports.model import ModelOutput


def empty(reason="stop", **fields):
    return Reply(200, {"choices": [{"message": {"content": None}, "finish_reason": reason}], **fields})


@pytest.mark.parametrize(
    "reply",
    [
        empty(),
        empty(None, usage={"prompt_tokens": 0, "completion_tokens": 0}),
        Reply(200, {"choices": []}),
        events({"choices": [{"delta": {}, "finish_reason": "stop"}]}, "[DONE]"),
    ],
)
async def test_an_empty_answer_that_used_no_tokens_is_an_outage(service, reply):
    service.script = lambda _: reply
    assert cause_of(await ask(question(stream=bool(reply.headers)), base_url=service.url)) == Cause.OUTAGE


async def test_no_vectors_and_no_tokens_are_an_outage(service):
    service.script = lambda _: Reply(200, {"data": []})
    async with loaded(base_url=service.url, api="embeddings") as model:
        with pytest.raises(Exception, match="used no tokens") as raised:
            await model.embed([question()])
    assert cause_of(raised.value) == Cause.OUTAGE


@pytest.mark.parametrize("reply", [chat(None), empty("content_filter"), empty("length")])
async def test_an_empty_answer_with_tokens_or_a_reason_is_the_models_own(service, reply):
    service.script = lambda _: reply
    assert isinstance(await ask(base_url=service.url), ModelOutput)


@pytest.mark.parametrize(
    "reply", [error(410, "It is deprecated."), error(429, "Your prepayment credits are depleted. Go to AI Studio.")]
)
async def test_a_retired_model_and_used_up_credits_are_account_errors(service, reply):
    service.script = lambda _: reply
    assert cause_of(await ask(base_url=service.url)) == Cause.ACCOUNT
