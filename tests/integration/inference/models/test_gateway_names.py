"""A gateway may want a name such as ``anthropic:NAME`` as it is written, so its declaration must name its API."""

from pathlib import Path

import pytest

import wsaios
from tests.acceptance.model_service import KEY, Reply, error
from wsaios.config.sections.model_prefixes import declared_model, other_reading
from wsaios.inference.serving import registry
from wsaios.kernel.errors import InvalidInput, WsaiosError

CLAUDE = "anthropic:claude-haiku-4-5"
GATEWAY = {"base_url": "https://gateway.example.com/v1"}
ROWS = [{"text": f"row {n}"} for n in range(6)]
MESSAGE = {"type": "message", "content": [{"type": "text", "text": "native"}], "stop_reason": "end_turn"}
NATIVE = Reply(200, MESSAGE | {"usage": {"input_tokens": 7, "output_tokens": 2}})


@pytest.fixture(autouse=True)
def no_anthropic_key(monkeypatch):
    monkeypatch.delenv("ANTHROPIC_API_KEY", raising=False)


def declare(service, model=CLAUDE, more=""):
    Path("wsaios.toml").write_text(f'[models.chat]\nmodel = "{model}"\nbase_url = "{service.url}"\n{more}\n')


def results(**options):
    return [row["result"] for row in wsaios.map(ROWS, model="chat", prompt="{text}", quiet=True, **options)]


def sent(service):
    return {(request.path, request.body["model"]) for request in service.requests}


@pytest.mark.parametrize("setting", ["", "params = { seed = 1 }", "responses_api = false"])
def test_an_anthropic_name_on_an_own_server_is_refused_without_a_backend(service, setting):
    declare(service, more=setting)
    with pytest.raises(WsaiosError, match=r'models.chat.backend.*backend = "anthropic".*backend = "openai"'):
        results()
    assert not service.requests


@pytest.mark.parametrize(
    "settings", [{"model": CLAUDE, **GATEWAY}, {"endpoints": [{"model": CLAUDE, **GATEWAY}]}], ids=["url", "endpoints"]
)
def test_add_model_refuses_it_too(settings):
    with pytest.raises(InvalidInput, match="backend: is required"):
        wsaios.Scheduler("sqlite:///:memory:").add_model("chat", **settings)


def test_with_the_backend_openai_the_whole_name_is_sent(service):
    declare(service, more='backend = "openai"')
    assert results() == [f"ROW {n}" for n in range(6)]
    assert sent(service) == {("/v1/chat/completions", CLAUDE)}


@pytest.mark.parametrize("status", [401, 404])
def test_with_the_backend_anthropic_the_openai_key_is_never_sent(service, status):
    declare(service, "claude-haiku-4-5", 'backend = "anthropic"')
    service.script = lambda _: error(status, "no")
    with pytest.raises(wsaios.BatchStopped):
        results()
    assert sent(service) == {("/v1/messages", "claude-haiku-4-5")}
    assert KEY not in str(service.requests)


def test_the_prefix_openai_is_never_sent_without_a_backend(service):
    declare(service, "openai:gpt-6-luna")
    service.script = lambda _: error(404, "The model gpt-6-luna does not exist.")
    with pytest.raises(wsaios.BatchStopped):
        results()
    assert sent(service) == {("/v1/chat/completions", "gpt-6-luna")}


def test_a_gateways_model_finds_the_price_of_its_name_as_written(service):
    declare(service, "openai:own", '[prices]\n"openai:own" = { input = 1e6, output = 1e6 }')
    with pytest.raises(wsaios.BatchStopped, match=r"cap|cost"):
        results(max_cost=1)


@pytest.mark.parametrize(
    "url",
    [
        "https://api.anthropic.com",
        "https://x.services.ai.azure.com/v1",
        "https://bedrock-mantle.us-east-1.api.aws/v1",
        "https://api.deepseek.com/anthropic",
    ],
)
def test_a_providers_own_server_needs_no_backend(url):
    for servers in ({}, {"base_url": url}, {"endpoints": [GATEWAY, {"base_url": url}]}):
        config = declared_model("", "chat", {"model": CLAUDE, **servers})
        assert (config.backend, config.model) == ("anthropic", "claude-haiku-4-5")


@pytest.mark.parametrize("models", [("openai:gpt-6-luna", CLAUDE), (CLAUDE, "openai:gpt-6-luna")])
@pytest.mark.parametrize("second", [GATEWAY, {"base_url": "https://api.anthropic.com"}])
def test_endpoints_with_different_prefixes_need_a_backend(models, second):
    endpoints = [{**GATEWAY, "model": models[0]}, {**second, "model": models[1]}]
    with pytest.raises(InvalidInput, match=r"backend: is required.*different APIs"):
        declared_model("", "chat", {"endpoints": endpoints})
    assert declared_model("", "chat", {"endpoints": endpoints, "backend": "openai"}).backend == "openai"


def test_a_malformed_endpoint_is_reported_as_such():
    with pytest.raises(InvalidInput, match="endpoints"):
        declared_model("", "chat", {"model": CLAUDE, "endpoints": ["gateway"]})


def test_a_model_of_another_kind_of_api_shares_no_answers():
    config = declared_model("", "chat", {"model": "system-one:jev", "backend": "openai", **GATEWAY})
    assert other_reading("chat", config) is None


def test_the_prefix_of_a_models_own_name_chooses_the_backend_in_code():
    config, _ = registry.declaration(CLAUDE, None, GATEWAY)
    assert config.backend == "anthropic"


@pytest.mark.parametrize("options", [{}, {"reuse": False, "cache": True}], ids=["index", "cache"])
@pytest.mark.parametrize("backend", ["openai", "anthropic"])
def test_adding_a_backend_pays_for_nothing_again(service, backend, options):
    # A declaration without a backend has stored its answers under these settings, whichever API gave them.
    declare(service, "claude-haiku-4-5", 'backend = "anthropic"')
    service.script = lambda _: NATIVE
    assert results(**options) == ["native"] * 6
    declare(service, more=f'backend = "{backend}"')
    assert results(**options) == ["native"] * 6
    assert len(service.requests) == 6


@pytest.mark.parametrize("name", [CLAUDE, "hf:maker/model"])
async def test_a_backend_given_in_code_counts_although_the_models_own_name_has_a_prefix(service, monkeypatch, name):
    monkeypatch.setenv("ANTHROPIC_API_KEY", "meant-for-anthropic")
    scheduler = wsaios.Scheduler("sqlite:///:memory:")
    scheduler.add_model(name, backend="openai", base_url=service.url)
    async with scheduler:
        task = await scheduler.submit(f"model/{name}", {"prompt": "hello"}, max_attempts=1)
        assert await task.result(timeout_s=30) == "HELLO"
    assert sent(service) == {("/v1/chat/completions", name)}
    assert "meant-for-anthropic" not in str(service.requests)
