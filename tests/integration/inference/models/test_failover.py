"""A model with several endpoints."""

import asyncio
import json
import socket

import pytest

from tests.acceptance.model_service import Reply, chat, error
from tests.integration.inference.models.backend import ask, loaded, question, refusing_url
from wsaios.inference.endpoints import balancer, failover
from wsaios.inference.formats.requests import CHAT, request_input


def primary_and_standby(first, second):
    return [{"base_url": first}, {"base_url": second, "weight": 0}]


async def test_requests_are_shared_by_weight_with_each_endpoints_model_and_key(service, spare, monkeypatch):
    monkeypatch.setenv("CANARY_KEY", "another key")
    spare.script = lambda _: chat("canary")
    canary = {"base_url": spare.url, "weight": 10, "model": "next", "api_key_env": "CANARY_KEY"}
    async with loaded(endpoints=[{"base_url": service.url, "weight": 90}, canary]) as model:
        await model.generate([question()] * 20)
    assert [each.body["model"] for each in service.requests] == ["small"] * 18
    sent = [(each.body["model"], each.headers["authorization"]) for each in spare.requests]
    assert sent == [("next", "Bearer another key")] * 2


ACCOUNT_ERRORS = [error(401, "revoked"), error(400, "Your credit balance is too low"), error(429, "insufficient_quota")]


@pytest.mark.parametrize("reply", [error(429, "busy"), error(500, "bug"), *ACCOUNT_ERRORS, Reply(0)])
async def test_a_failing_endpoint_is_replaced_and_then_avoided(service, spare, reply, monkeypatch):
    monkeypatch.setattr(balancer, "OPEN_S", 3600.0)
    service.script = lambda _: reply
    warnings = []
    endpoints = primary_and_standby(service.url, spare.url)
    async with loaded(lambda _, reason: warnings.append(reason), endpoints=endpoints) as model:
        outputs = [(await model.generate([question()]))[0].value for _ in range(8)]
    assert (outputs, len(service.requests)) == (["TEA"] * 8, balancer.FAILURES_TO_OPEN)
    assert [service.url in each for each in warnings] == [True]


@pytest.mark.parametrize(
    "status, message", [(400, "too long"), (409, "busy"), (403, "content_policy_violation"), (429, "Request too large")]
)
async def test_a_bad_request_is_not_sent_to_another_endpoint(service, spare, status, message):
    service.script = lambda _: error(status, message)
    assert (await ask(endpoints=primary_and_standby(service.url, spare.url))).status_code == status
    assert not spare.requests


@pytest.mark.parametrize("reply", ACCOUNT_ERRORS)
async def test_a_temporary_error_is_preferred_to_an_account_error(service, spare, reply):
    service.script, spare.script = lambda _: reply, lambda _: error(503, "loading")
    async with loaded(endpoints=primary_and_standby(service.url, spare.url)) as model:
        assert [(await model.generate([question()]))[0].status_code for _ in range(7)] == [503] * 7
        spare.script = lambda _: None
        assert (await model.generate([question()]))[0].value == "TEA"


async def test_an_at_most_once_request_fails_over_only_if_it_was_not_sent(service, spare):
    service.script = lambda _: Reply(0)
    once = question(at_most_once=True)
    assert isinstance(await ask(once, endpoints=primary_and_standby(service.url, spare.url)), ConnectionError)
    assert not spare.requests
    with refusing_url() as url:
        assert (await ask(once, endpoints=primary_and_standby(url, spare.url))).value == "TEA"


@pytest.mark.parametrize("prefix, fails_over", [("", True), ("litellm.InternalServerError: ", False)])
async def test_an_at_most_once_request_fails_over_from_a_draining_vllm(service, spare, prefix, fails_over):
    service.script = lambda _: error(500, f"{prefix}cannot schedule new futures after shutdown")
    outcome = await ask(question(at_most_once=True), endpoints=primary_and_standby(service.url, spare.url))
    assert bool(spare.requests) == fails_over
    assert isinstance(outcome, Exception) != fails_over


async def test_a_stream_fails_over_before_its_first_piece(spare):
    with refusing_url() as url:
        async with loaded(endpoints=primary_and_standby(url, spare.url)) as model:
            (output,) = await model.generate([question(stream=True)])
    assert output.value == "TEA"


@pytest.mark.parametrize("status", [429, 503])
async def test_one_endpoints_spent_budget_does_not_hide_that_another_is_only_busy(service, spare, status):
    service.script = lambda _: error(429, "Budget has been exceeded!")
    spare.script = lambda _: error(status, "busy")
    async with loaded(endpoints=primary_and_standby(service.url, spare.url)) as model:
        (failure,) = await model.generate([question()])
    assert "busy" in str(failure)


def streamed(*events):
    body = "".join(f"data: {json.dumps(event)}\n\n" for event in events)
    return Reply(200, body.encode(), {"content-type": "text/event-stream"})


def piece(text, finish_reason=None):
    return {"choices": [{"index": 0, "delta": {"content": text}, "finish_reason": finish_reason}]}


@pytest.mark.parametrize("overload", [{"code": 503}, {"type": "overloaded_error"}], ids=["status", "anthropic"])
@pytest.mark.parametrize("before, texts", [([], ["whole"]), ([{"choices": []}], ["whole"]), ([piece("wh")], ["wh"])])
async def test_a_relayed_stream_fails_over_only_until_its_first_chunk(service, spare, overload, before, texts):
    service.script = lambda _: streamed(*before, {"error": {"message": "Overloaded", **overload}})
    spare.script = lambda _: streamed(piece("whole", "stop"))
    given = request_input({"url": CHAT, "body": {"messages": question().messages}}, system=None, params={})
    chunks = []
    async with loaded(endpoints=primary_and_standby(service.url, spare.url)) as model:
        outcome = await model.relay(given, chunks.append)
    assert [chunk["choices"][0]["delta"]["content"] for chunk in chunks] == texts
    assert isinstance(outcome, Exception) == (texts != ["whole"])


async def test_an_endpoint_whose_callers_all_give_up_is_avoided(spare, monkeypatch):
    monkeypatch.setattr(failover, "ABANDONED_S", 0.0)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}/v1"
        async with loaded(endpoints=primary_and_standby(url, spare.url), health={"check": "none"}) as model:
            model._failover.endpoints[0].circuit.pause_s = 3600.0  # noqa: SLF001  # no probe, however slow the machine
            for _ in range(balancer.FAILURES_TO_OPEN):
                with pytest.raises(TimeoutError):
                    await asyncio.wait_for(model.generate([question(at_most_once=True)]), 0.01)
            assert (await model.generate([question(at_most_once=True)]))[0].value == "TEA"
            assert model.health() == ["unhealthy", "healthy"]


async def test_a_single_endpoint_is_judged_by_its_calls_and_logged_without_its_text(service):
    warnings = []
    service.script = lambda _: error(500, "cannot read: a private text")
    async with loaded(lambda text, **fields: warnings.append((text, fields)), base_url=service.url) as model:
        await model.generate([question()] * 7)
        assert model.health() == ["unhealthy"]
        service.script = lambda _: None
        await model.generate([question()])
        assert model.health() == ["healthy"]
    assert [text for text, _ in warnings] == [
        "a model's server has stopped answering",
        "a model's server answers again",
    ]
    assert "private" not in str(warnings)
