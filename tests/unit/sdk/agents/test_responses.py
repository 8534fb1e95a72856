"""The responses that a client gets for a model's answer or failure."""

import json

import pytest

from wsaios.kernel.errors import InvalidInput
from wsaios.sdk.agents.http_library import httpx
from wsaios.sdk.agents.requests import read_request
from wsaios.sdk.agents.responses import failure_response, response_to

ANSWER = {"choices": [{"index": 0, "message": {"role": "assistant", "content": "Lima"}, "finish_reason": "stop"}]}


def sent(path="chat/completions", method="POST", headers=None, **body):
    return httpx.Request(method, f"http://127.0.0.1/v1/{path}", json={"model": "chat", **body}, headers=headers)


def respond(request, answer):
    return response_to(read_request(request), json.dumps(answer).encode(), "key")


@pytest.mark.parametrize(
    "request_sent, field",
    [
        (sent(method="GET"), "request"),
        (sent("files"), "request"),
        (sent(model=""), "model"),
        (sent(model=5), "model"),
        (sent(background=True), "background"),
    ],
)
def test_a_request_that_no_model_can_answer_is_refused(request_sent, field):
    with pytest.raises(InvalidInput) as refused:
        read_request(request_sent)
    assert refused.value.field == field


def test_an_answer_gets_an_id_only_if_it_lacks_one_that_its_api_has():
    response, answer_id = respond(sent(), ANSWER)
    assert response.json()["id"] == answer_id
    assert answer_id.startswith("chatcmpl-")
    assert respond(sent(), ANSWER | {"id": "own"})[1] == "own"
    assert respond(sent("embeddings"), {"data": []})[0].json() == {"data": []}


@pytest.mark.parametrize("fields, expected", [({"model": "small", "created": 5}, ("small", 5)), ({}, ("chat", 0))])
def test_a_stream_has_the_model_and_the_time_of_its_answer(fields, expected):
    response, _ = respond(sent(stream=True, messages=[]), ANSWER | fields)
    first_chunk = json.loads(response.text.splitlines()[0].removeprefix("data: "))

    assert (first_chunk["model"], first_chunk["created"]) == expected
    assert response.text.endswith("data: [DONE]\n\n")


def test_an_error_has_the_form_of_the_api_that_was_asked():
    error = InvalidInput("model", "it is not declared")
    of_anthropic = failure_response(sent("messages", headers={"anthropic-version": "1"}), error).json()

    assert (of_anthropic["type"], of_anthropic["error"]["message"]) == ("error", str(error))
    assert list(failure_response(sent(), error).json()) == ["error"]


@pytest.mark.parametrize("answer", [{}, {"choices": [{"index": 0, "message": None}]}])
def test_an_answer_without_a_message_becomes_an_empty_one(answer):
    assert respond(sent("messages"), answer)[0].json()["content"] == []
