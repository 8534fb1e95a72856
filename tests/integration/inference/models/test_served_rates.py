"""A request is priced by how the provider says that it served it: the service tier, the speed and the cache's life."""

from datetime import UTC, datetime

import pytest
from genai_prices import Usage
from genai_prices.data import providers

from tests.acceptance.model_service import Reply, chat, delta, events, model_service
from tests.servers.anthropic_service import events_of, stream
from wsaios import Scheduler
from wsaios.inference.published_prices import published_price
from wsaios.inference.serving import pricing

both_ways = pytest.mark.parametrize("streamed", [False, True])


def model_with(provider_id, when):
    provider = next(each for each in providers if each.id == provider_id)
    found = (info for info in provider.models if any(each.when == when for each in info.price_variants or ()))
    return provider, next(info for info in found if provider.find_model(info.id) is info)


@pytest.fixture
def charged(environment, monkeypatch):
    """Return a function that gives the cost of one call, to a local server at a provider's published prices."""

    async def cost(provider, info, arguments, reply):
        url = f"https://api.{provider.id}.com/v1"
        monkeypatch.setattr(
            pricing, "published_price", lambda _url, _name, family: published_price(url, info.id, family)
        )
        with model_service() as service:
            service.script = lambda _: reply
            async with Scheduler("sqlite:///work.db") as scheduler:
                scheduler.add_model("m", backend=provider.id, base_url=service.url)
                task = await scheduler.submit("model/m", arguments)
                await task.result()
                return (await task.status()).usage.cost

    return cost


def bill(provider, info, context, **tokens):
    now = datetime.now(UTC)
    price = info.calc_price(Usage(**tokens), provider, genai_request_timestamp=now, price_context=context)
    return pytest.approx(float(price.total_price))


@pytest.mark.parametrize("form", ["whole", "streamed", "responses"])
@pytest.mark.parametrize("asked, served", [(None, "priority"), ("flex", "default"), ("flex", None), ("batch", "batch")])
async def test_the_tier_that_served_a_request_sets_its_price(charged, form, asked, served):
    provider, info = model_with("openai", {"service_tier": "flex"})
    params = {"service_tier": asked} if asked else {}
    said = {"service_tier": served, "usage": {"prompt_tokens": 7000, "completion_tokens": 2000}}
    arguments = {"prompt": "hi", "params": params | {"stream": form == "streamed"}}
    reply = Reply(200, chat("hello").body | said)
    if form == "streamed":
        reply = events(delta("hello"), {"choices": []} | said, "[DONE]")
    elif form == "responses":
        arguments = {"url": "/v1/responses", "body": {"input": "hi", **params}}
        reply = Reply(200, {"status": "completed", "output": []} | said)
    expected = bill(provider, info, {"service_tier": served}, input_tokens=7000, output_tokens=2000)
    assert await charged(provider, info, arguments, reply) == expected


@both_ways
@pytest.mark.parametrize("speed, for_an_hour", [("fast", 0), ("standard", 4000)])
async def test_claude_costs_more_in_fast_mode_and_with_a_cache_of_one_hour(charged, streamed, speed, for_an_hour):
    provider, info = model_with("anthropic", {"speed": "fast"})
    usage = {"input_tokens": 10, "output_tokens": 50, "cache_creation_input_tokens": 5000, "speed": speed}
    lives = {"ephemeral_5m_input_tokens": 5000 - for_an_hour, "ephemeral_1h_input_tokens": for_an_hour}
    message = {"id": "msg_1", "type": "message", "role": "assistant", "model": info.id, "stop_reason": "end_turn"}
    message["content"] = [{"type": "text", "text": "hello"}]
    message["usage"] = usage | {"cache_creation": lives, "output_tokens_details": None}
    reply = stream(*events_of(message)) if streamed else Reply(200, message)
    tokens = {"input_tokens": 5010, "output_tokens": 50, "cache_write_tokens": 5000}
    expected = bill(provider, info, {"speed": speed}, **tokens, cache_write_1h_tokens=for_an_hour)
    arguments = {"prompt": "hi", "params": {"speed": "fast", "stream": streamed}}
    assert await charged(provider, info, arguments, reply) == expected


@pytest.mark.parametrize("lifetime, factor", [("ttl_12h_tokens", 2.5), ("ttl_30m_tokens", 1.25)])
async def test_openai_charges_more_for_a_cache_of_twelve_hours(charged, lifetime, factor):
    provider = next(provider for provider in providers if provider.id == "openai")
    info = provider.find_model("gpt-6-luna")
    details = {"cache_write_tokens": 4000, "cache_write_tokens_details": {lifetime: 4000}}
    usage = {"input_tokens": 4000, "output_tokens": 0, "input_tokens_details": details}
    reply = Reply(200, {"status": "completed", "output": [], "usage": usage})
    arguments = {"url": "/v1/responses", "body": {"input": "hi"}}
    assert await charged(provider, info, arguments, reply) == bill(provider, info, {}, input_tokens=int(4000 * factor))


async def test_the_turns_before_a_fallback_cost_the_asked_models_published_price(charged):
    provider, info = model_with("anthropic", {"speed": "fast"})
    turn = {"input_tokens": 1000, "output_tokens": 0}
    nothing = {"input_tokens": 0, "output_tokens": 0}
    fallback = {"type": "fallback_message", "model": "claude-haiku-4-5", **nothing}
    message = {"model": "claude-haiku-4-5", "stop_reason": "end_turn", "content": [{"type": "text", "text": "hello"}]}
    iterations = [{"type": "message", "model": info.id, **turn}, {"type": "compaction", **turn}, fallback]
    message["usage"] = nothing | {"iterations": iterations}
    expected = bill(provider, info, {}, input_tokens=2000, output_tokens=0)
    assert await charged(provider, info, {"prompt": "hi"}, Reply(200, message)) == expected
