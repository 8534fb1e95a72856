"""What the gateway corrects for llama.cpp and Ollama, and the context windows that it lists."""

import pytest

from tests.integration.inference.models.backend import refusing_url
from tests.integration.server.openai_api.batch_helpers import client_of
from tests.integration.server.openai_api.chat_requests import ENV
from tests.integration.server.openai_api.own_server import NO_IMAGES, OwnServer
from tests.integration.server.openai_api.responses_requests import TOOL, both_ways, respond
from tests.integration.server.service.helpers import ok
from tests.polling import until
from tests.servers.output import has_crash
from tests.servers.wsaios_serve import ADMIN_KEY, Served
from wsaios.config.sections.health import HealthConfig
from wsaios.inference.openai.context_window import may_ask

CHAT = "/chat/completions"
RESPONSES = "/responses"
WITH_RULE = [{"role": "developer", "content": "No refunds."}, {"role": "user", "content": "It broke."}]
WITH_IMAGE = [{"role": "user", "content": [{"type": "image_url", "image_url": {"url": "data:image/png;base64,AAAA"}}]}]
JSON_MODE = {"format": {"type": "json_object"}}
WEB_SEARCH = {"type": "web_search"}
EDIT = {"type": "custom", "name": "edit"}
OTHER_MODELS = """
[models.as_it_is]
base_url = "{ollama}"
responses_api = true
[models.declared]
base_url = "{ollama}"
context_window = 1000
[models.both]
model = "m"
endpoints = [{{ base_url = "{llama}" }}, {{ base_url = "{vllm}", weight = 0 }}]
[models.asleep]
base_url = "{asleep}"
health = {{ check = "none" }}
[models.away]
base_url = "{away}"
[models.local]
backend = "tests.integration.server.openai_api.online_models:Counter"
"""


@pytest.fixture(scope="module")
def provider():
    with OwnServer() as running:
        yield running


@pytest.fixture(scope="module")
def server(tmp_path_factory, provider):
    folder = tmp_path_factory.mktemp("corrections")
    urls = {name: provider.url(name) for name in ("llama", "vllm", "ollama", "published", "router")}
    asleep = provider.url("asleep")
    tables = [f'[models.{name}]\nmodel = "m"\nbase_url = "{url}"\n' for name, url in urls.items()]
    with refusing_url() as away:
        (folder / "wsaios.toml").write_text("".join(tables) + OTHER_MODELS.format(away=away, asleep=asleep, **urls))
        with Served(folder, env=ENV) as served:
            yield served
    assert not has_crash(served.output), served.output


@pytest.fixture
def client(server, provider):
    provider.requests.clear()
    with client_of(server, max_retries=0) as official:
        yield official


@pytest.fixture
def gateway(server):
    return server.client(ADMIN_KEY, base_url=f"{server.url}/v1")


@pytest.mark.parametrize(
    "model, role",
    [("ollama", "system"), ("published", "system"), *((name, "developer") for name in ("vllm", "router", "as_it_is"))],
)
def test_only_ollama_gets_a_developer_message_as_a_system_message(client, provider, model, role):
    respond(client, model, WITH_RULE)
    ((path, body),) = provider.requests
    assert (path, body["input"]) == (RESPONSES, [WITH_RULE[0] | {"role": role}, WITH_RULE[1]])


@both_ways
def test_json_mode_is_translated_for_ollama(client, provider, stream):
    assert respond(client, "published", WITH_RULE, text=JSON_MODE, stream=stream).output_text == "{}"
    ((path, body),) = provider.requests
    assert (path, body["response_format"], body["messages"][0]["role"]) == (CHAT, JSON_MODE["format"], "system")


@pytest.mark.parametrize("model, options", [("vllm", {}), ("ollama", {"truncation": "auto"})])
def test_json_mode_is_otherwise_passed_on(client, provider, model, options):
    respond(client, model, "hi", text=JSON_MODE, **options)
    assert [path for path, _ in provider.requests] == [RESPONSES]


@both_ways
def test_a_hosted_tool_does_not_cost_the_other_tools_on_llama_cpp(server, client, provider, stream):
    (call,) = respond(client, "llama", "Mend it.", tools=[EDIT, WEB_SEARCH, TOOL], stream=stream).output
    assert (call.type, call.name, call.input) == ("custom_tool_call", "edit", "x")
    ((path, body),) = provider.requests
    assert (path, [tool["function"]["name"] for tool in body["tools"]]) == (CHAT, ["edit", TOOL["name"]])
    assert server.output.count("web_search") == 1


def test_a_hosted_tool_does_not_cost_the_format_on_llama_cpp(client, provider):
    respond(client, "llama", "hi", tools=[WEB_SEARCH], text=JSON_MODE)
    ((path, body),) = provider.requests
    assert (path, body["response_format"], "tools" in body) == (CHAT, JSON_MODE["format"], False)


def test_a_hosted_tool_beside_plain_functions_is_passed_on_and_logged(server, client, provider):
    tools = [TOOL, {"type": "image_generation"}]
    respond(client, "llama", "hi", tools=tools)
    ((path, body),) = provider.requests
    assert (path, body["tools"]) == (RESPONSES, tools)
    assert server.output.count("image_generation") == 1


def test_an_image_that_llama_cpp_cannot_see_is_no_outage(server, gateway):
    for _ in range(4):
        response = gateway.post(CHAT, json={"model": "llama", "messages": WITH_IMAGE})
        assert (response.status_code, response.json()["error"]["message"]) == (500, NO_IMAGES)
    models = {model["name"]: model for model in ok(server.http.get("/models"))["items"]}
    assert models["llama"]["endpoints"] == ["healthy"]


def test_a_chat_with_an_image_goes_on_to_the_endpoint_that_sees(gateway):
    answer = ok(gateway.post(CHAT, json={"model": "both", "messages": WITH_IMAGE}))
    assert answer["choices"][0]["message"]["role"] == "assistant"


def test_models_show_the_context_window_of_their_servers_or_their_settings(gateway, provider):
    def list_models():
        return {model["id"]: model for model in ok(gateway.get("/models"))["data"]}

    # The gateway waits only one second for a server's answer, and asks again later.
    listed = until(
        list_models, lambda models: all("context_length" in models[name] for name in ("llama", "vllm", "both"))
    )
    windows = {name: model["context_length"] for name, model in listed.items() if "context_length" in model}
    assert windows == {"llama": 2048, "vllm": 32768, "both": 2048, "declared": 1000}
    assert listed["vllm"]["max_model_len"] == 32768
    assert listed["away"] == {"id": "away", "object": "model", "created": 0, "owned_by": "wsaios"}
    assert ok(gateway.get("/models/llama")) == listed["llama"]


def test_listing_the_models_does_not_wake_a_server_whose_health_check_is_off(gateway, provider):
    ok(gateway.get("/models"))
    assert "vllm" in provider.look_ups
    assert "asleep" not in provider.look_ups


@pytest.mark.parametrize(
    "base_url, check, is_asked",
    [
        ("https://gpu.example.com/v1", None, False),
        ("https://gpu.example.com/v1", "tcp", False),
        ("https://gpu.example.com/v1", "http", True),
        ("https://api.openai.com/v1", "http", False),
        ("http://vllm:8000/v1", None, True),
        ("http://10.0.0.5:8000/v1", None, True),
        ("http://[::1]:8000/v1", None, True),
    ],
)
def test_a_hosted_server_is_asked_for_its_context_window_only_if_it_has_an_http_check(base_url, check, is_asked):
    assert may_ask(base_url, check and HealthConfig(check)) is is_asked
