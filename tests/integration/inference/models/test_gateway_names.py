"""A gateway that speaks only OpenAI's API may want a name such as ``anthropic:NAME`` as it is written."""

from pathlib import Path

import pytest

import wsaios
from tests.acceptance.model_service import KEY, Reply, chat, error
from tests.integration.inference.models.backend import question
from wsaios.bootstrap.log import StderrLog
from wsaios.config.file import Config
from wsaios.config.sections.model_prefixes import as_written, declared_model
from wsaios.inference.serving.registry import Models, declaration

CLAUDE = "anthropic:claude-haiku-4-5"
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


def take_only(service, model, refusal):
    def reply(request):
        is_right = (request.path, request.body["model"]) == ("/v1/chat/completions", model)
        return None if is_right else refusal

    service.script = reply


def answered(service, model):
    return [request for request in service.requests if request.body["model"] == model]


@pytest.mark.parametrize(
    "model, refusal",
    [
        (CLAUDE, error(404, "no such route")),
        (CLAUDE, error(401, "no key")),
        ("openai:gpt-6-luna", error(400, "Unknown model: gpt-6-luna")),
    ],
)
def test_the_name_is_sent_as_written_if_the_server_lacks_the_usual_reading(service, capfd, model, refusal):
    declare(service, model, "running = 2")
    take_only(service, model, refusal)
    assert results() == [f"ROW {n}" for n in range(6)]
    assert len(answered(service, model)) == 6
    assert len(service.requests) <= 8
    assert capfd.readouterr().err.count("to settle that") == 1


@pytest.mark.parametrize("setting", ["params = { seed = 1 }", "responses_api = false", 'api_key_header = "api-key"'])
def test_settings_that_fit_only_the_reading_as_written_still_work(service, setting):
    declare(service, more=setting)
    service.script = lambda request: chat("fine") if KEY in str(request.headers) else error(404, "no")
    assert results() == ["fine"] * 6
    assert service.requests == answered(service, CLAUDE)


def test_after_a_success_the_other_reading_is_never_tried(service):
    declare(service, more="running = 1")
    service.script = lambda _: NATIVE if len(service.requests) == 1 else error(404, "gone")
    with pytest.raises(wsaios.BatchStopped):
        results()
    assert {request.path for request in service.requests} == {"/v1/messages"}


def test_a_wrong_anthropic_key_does_not_lead_to_sending_the_openai_key(service, monkeypatch):
    monkeypatch.setenv("ANTHROPIC_API_KEY", "sk-ant-wrong-0123456789")
    declare(service)
    service.script = lambda _: error(401, "wrong key")
    with pytest.raises(wsaios.BatchStopped):
        results()
    assert KEY not in str(service.requests)


@pytest.mark.parametrize(
    "url",
    [
        "https://api.anthropic.com",
        "https://api.openai.com/v1",
        "https://x.services.ai.azure.com/v1",
        "https://bedrock-mantle.us-east-1.api.aws/v1",
        "https://api.deepseek.com/anthropic",
    ],
)
def test_a_providers_own_server_has_one_reading(url):
    gateway = {"base_url": "https://gateway.example.com/v1"}
    assert as_written(declared_model("", "m", gateway | {"model": CLAUDE})).model == CLAUDE
    assert as_written(declared_model("", "m", {"model": CLAUDE, "base_url": url})) is None
    assert as_written(declared_model("", "m", {"model": CLAUDE, "endpoints": [gateway, {"base_url": url}]})) is None


@pytest.mark.parametrize("options", [{}, {"reuse": False, "cache": True}], ids=["index", "cache"])
@pytest.mark.parametrize("settings", [("", 'backend = "openai"'), ('backend = "openai"', "")])
def test_answers_are_reused_under_either_reading(service, settings, options):
    take_only(service, CLAUDE, error(404, "no such route"))
    for setting in settings:
        declare(service, more=setting)
        assert results(**options) == [f"ROW {n}" for n in range(6)]
    assert len(answered(service, CLAUDE)) == 6


async def test_a_stream_finds_the_reading_too(service):
    config, _ = declaration("chat", None, {"model": CLAUDE, "base_url": service.url})
    take_only(service, CLAUDE, error(404, "no such route"))
    models = Models(Config(Path()), StderrLog(), lambda: None)
    pool = models.add("chat", config).pool
    try:
        assert "".join([piece.value async for piece in pool.stream(question("tea", stream=True))]) == "TEA"
    finally:
        await models.unload()
