"""What an answer says about its model and its cost decides the rules, the price and the warnings."""

import asyncio
from urllib.parse import urlsplit

import pytest

import wsaios
from tests.acceptance.model_service import Reply
from tests.integration.inference.models.backend import loaded, question
from wsaios import Scheduler
from wsaios.inference.endpoints.server import Server
from wsaios.inference.openai.errors import Unsupported
from wsaios.inference.published_prices import published_price
from wsaios.kernel.costs.usage import format_usage

AZURE = "https://example.openai.azure.com/openai/v1"
VERTEX = "https://aiplatform.googleapis.com/v1/projects/p/locations/global/endpoints/openapi"
MANTLE = "https://bedrock-mantle.us-east-1.api.aws/openai/v1"
TOKENS = 100_000


@pytest.fixture(autouse=True)
def everything_is_local(service, monkeypatch):
    root = service.url.removesuffix("/v1")
    monkeypatch.setattr(Server, "url", lambda server, path: f"{root}{urlsplit(server.base_url).path}{path}")


def answer(service, model="m", tier=None, **usage):
    choice = {"message": {"content": "fine"}, "finish_reason": "stop"}
    usage = {"prompt_tokens": TOKENS, "completion_tokens": 0} | usage
    service.script = lambda _: Reply(200, {"model": model, "choices": [choice], "usage": usage, "service_tier": tier})


async def usage_of_one_call(beside=None, **settings):
    async with Scheduler("sqlite:///work.db") as scheduler:
        scheduler.add_model("m", **settings)
        if beside:
            scheduler.add_model("other", price=beside)
        await (await scheduler.submit("model/m", {"prompt": "tea"})).result()
        (usage,) = await scheduler.usage()
    return usage


def standard_cost(url, model):
    return published_price(url, model).periods[0].rates[0].input * TOKENS / 1e6


@pytest.mark.parametrize(
    "settings, priced_as",
    [
        ({"model": "gpt-4o"}, "gpt-6-luna"),
        ({"model": "production"}, "gpt-6-luna"),
        ({"model": "production", "family": "gpt-6.2-sol"}, "gpt-6.2-sol"),
    ],
)
async def test_a_deployment_costs_what_its_family_or_else_its_answers_say(service, settings, priced_as):
    answer(service, "gpt-6-luna-2026-09-22")
    usage = await usage_of_one_call(base_url=AZURE, **settings)
    assert usage.cost_usd == pytest.approx(standard_cost(AZURE, priced_as))


async def test_a_declared_price_wins_and_a_gateway_has_no_published_one(service):
    answer(service, "gpt-6-luna")
    assert (await usage_of_one_call(base_url=AZURE, price={"input": 7, "currency": "USD"})).cost == 0.7
    assert (await usage_of_one_call(base_url=service.url, family="gpt-6-luna")).unpriced == 1


@pytest.mark.parametrize(
    "url, model, fields",
    [
        (AZURE, "gpt-6-luna", {"tier": "flex"}),
        (VERTEX, "google/gemini-3.5-flash", {"extra_properties": {"google": {"traffic_type": "ON_DEMAND_FLEX"}}}),
    ],
)
async def test_an_answer_of_the_flex_tier_costs_half(service, url, model, fields):
    answer(service, model, **fields)
    assert (await usage_of_one_call(base_url=url, model=model)).cost == pytest.approx(standard_cost(url, model) / 2)


@pytest.mark.parametrize(
    "url, model, entry",
    [
        (MANTLE, "anthropic.claude-haiku-4-5", "regional.anthropic.claude-haiku-4-5-20251001-v1:0"),
        (MANTLE, "openai.gpt-oss-120b", "openai.gpt-oss-120b-1:0"),
        (VERTEX, "google/gemini-3.5-flash", "gemini-3.5-flash"),
        ("https://openrouter.ai/api/v1", "anthropic/claude-haiku-4.5:online", "anthropic/claude-haiku-4.5"),
    ],
)
def test_a_price_is_found_under_a_clouds_form_of_the_name(url, model, entry):
    assert published_price(url, model).source.endswith(f"'s {entry}")


@pytest.mark.parametrize(
    "settings, stated, cost, is_shown",
    [
        ({}, 0.5, 0.5, False),
        ({"price": {"input": 1, "currency": "USD"}}, 0.5, 0.5, False),
        ({"price": {"input": 1, "currency": "USD"}}, 0.01, 0.1, False),
        ({"price": {"input": 1, "currency": "EUR"}}, 0.5, 0.1, True),
        ({"beside": {"input": 1, "currency": "EUR"}}, 0.5, 0, True),
        ({"price": {"input": 1}}, 0.5, 0.5, True),
        ({"price": {"input": 1}}, 0.01, 0.1, False),
        ({"beside": {"input": 1}}, 0.5, 0.5, False),
        ({}, {"request_cost": 0.4, "total_cost": 0.5}, 0.5, False),
        ({}, "free", 0, False),
        ({}, -1, 0, False),
    ],
)
async def test_a_stated_cost_counts_if_it_is_higher_and_no_price_is_in_euros(service, settings, stated, cost, is_shown):
    answer(service, cost=stated)
    usage = await usage_of_one_call(base_url=service.url, **settings)
    assert (usage.cost, "the server states 0.50 USD" in format_usage(usage)) == (cost, is_shown)


@pytest.mark.parametrize("is_byok, cost", [(True, 0.5), (False, 0.1)])
async def test_a_call_with_the_users_own_key_also_costs_what_its_provider_bills(service, is_byok, cost):
    answer(service, cost=0.1, is_byok=is_byok, cost_details={"upstream_inference_cost": 0.4})
    assert (await usage_of_one_call(base_url=service.url)).cost == cost


def test_a_stated_cost_reaches_a_cap_whose_price_has_no_currency(service):
    answer(service, prompt_tokens=100, cost=0.0051)
    rows = [{"text": f"row {n}"} for n in range(200)]
    with pytest.raises(wsaios.BatchStopped):
        wsaios.map(rows, model="m", base_url=service.url, prompt="{text}", price=(1, 1), max_cost=0.05, quiet=True)
    assert len(service.requests) <= 12


@pytest.mark.parametrize(
    "settings, runs, limit, warned_of",
    [
        ({"model": "gpt-4"}, "gpt-6-luna-2026-09-22", "max_completion_tokens", []),
        ({"model": "production"}, "o4-mini-2025-04-16", "max_completion_tokens", ["o4-mini-2025-04-16"]),
        ({"model": "production", "family": "gpt-4"}, "gpt-6-luna", "max_tokens", ["gpt-4"]),
    ],
)
async def test_the_model_in_the_answers_decides_the_rules_and_the_warning(service, settings, runs, limit, warned_of):
    answer(service, runs)
    warnings = []
    async with loaded(warnings.append, base_url=service.url, **settings) as model:
        for _ in range(2):
            await model.generate([question(max_tokens=5)])
    assert limit in service.requests[-1].body
    assert [warning.split()[3] for warning in warnings] == warned_of


async def test_a_request_that_was_corrected_meanwhile_does_not_undo_what_an_answer_showed(service):
    answer(service, "gpt-6-luna")
    accept = service.script
    refusal = Reply(
        400,
        {
            "error": {
                "message": "Use 'max_completion_tokens' instead.",
                "param": "max_tokens",
                "code": "unsupported_parameter",
            }
        },
    )
    service.script = lambda request: refusal if "max_tokens" in request.body else accept(request)
    async with loaded(lambda _: None, base_url=service.url, model="gpt-4o") as model:
        await asyncio.gather(*(model.generate([question(max_tokens=5)]) for _ in range(2)))
        await model.generate([question(temperature=0)])
    assert service.requests[-1].body["reasoning_effort"] == "none"


async def test_a_model_that_does_not_reason_is_not_said_to_be_called_without_reasoning(service):
    answer(service, "gpt-4.1")
    warnings = []
    async with loaded(warnings.append, base_url=service.url, model="gpt-6-luna") as model:
        await model.generate([question(temperature=0)])
    assert not [warning for warning in warnings if "reasoning_effort" in warning]


@pytest.mark.parametrize("family", [None, "gpt-4o"])
async def test_a_deployment_named_after_a_model_that_does_not_reason_may_need_reasoning_off(service, family):
    answer(service, "gpt-6-luna")
    accept = service.script
    message = "Unsupported value: 'temperature' does not support 0 with this model."
    refusal = Reply(400, {"error": {"message": message, "param": "temperature", "code": "unsupported_value"}})
    service.script = lambda request: accept(request) if request.body.get("reasoning_effort") == "none" else refusal
    async with loaded(lambda _: None, base_url=service.url, model="gpt-4o", family=family) as model:
        (result,) = await model.generate([question(temperature=0)])
    assert isinstance(result, Unsupported) == bool(family)
    assert len(service.requests) == (1 if family else 2)
