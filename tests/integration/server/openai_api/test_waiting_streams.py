"""Streams that wait for their model's only slot."""

import pytest

from tests.integration.server.openai_api.batch_helpers import chat, client_of, refused
from tests.integration.server.openai_api.chat_requests import ENV, ask, text_of
from tests.integration.server.openai_api.online_provider import Provider
from tests.integration.server.service.helpers import ok, unique
from tests.servers.output import has_crash
from tests.servers.wsaios_serve import Served

HANDLER = ("--handler", "tests.integration.server.openai_api.short_keep_alive:handler")
CONFIG = """
[models.single]
base_url = "{url}"
running = 1
responses_api = false
[models.impatient]
base_url = "{url}"
running = 1
online_wait_s = 0.3
"""


@pytest.fixture(scope="module")
def provider():
    with Provider() as running:
        yield running


@pytest.fixture(scope="module")
def server(tmp_path_factory, provider):
    folder = tmp_path_factory.mktemp("waiting")
    (folder / "wsaios.toml").write_text(CONFIG.format(url=provider.url))
    with Served(folder, *HANDLER, env=ENV) as served:
        yield served
    assert not has_crash(served.output), served.output


@pytest.fixture
def client(server):
    with client_of(server, max_retries=0) as official:
        yield official


@pytest.fixture
def occupy(server, provider):
    """Return a function that takes a model's slot, and returns the function that frees it."""
    name = unique()

    def take(model="single"):
        ok(server.http.post("/tasks", json={"handler": f"model/{model}", "arguments": {"prompt": f"hold {name}"}}), 201)
        provider.signal("held", name).wait()
        return provider.signal("release", name).set

    yield take
    provider.signal("release", name).set()


def check_comments_and_answer(server, free):
    body = chat(1, "hi", model="single", stream=True)["body"]
    with server.http.stream("POST", f"{server.url}/v1/chat/completions", json=body) as response:
        lines = filter(None, response.iter_lines())
        assert (response.status_code, next(lines), next(lines)) == (200, ": keep-alive", ": keep-alive")
        free()
        assert list(lines)[-1] == "data: [DONE]"


def check_pings_and_message(server, free):
    body = {"model": "single", "max_tokens": 9, "stream": True, "messages": [{"role": "user", "content": "hi"}]}
    with server.http.stream("POST", f"{server.url}/v1/messages", json=body) as response:
        lines = filter(None, response.iter_lines())
        assert (response.status_code, next(lines), next(lines)) == (200, "event: ping", 'data: {"type":"ping"}')
        free()
        assert list(lines)[-1] == 'data: {"type":"message_stop"}'


def test_a_waiting_stream_of_the_messages_api_gets_pings(server, occupy):
    check_pings_and_message(server, occupy())


def test_a_waiting_stream_gets_headers_and_comments_and_then_its_answer(server, occupy):
    check_comments_and_answer(server, occupy())


@pytest.mark.slow
@pytest.mark.parametrize("check", [check_comments_and_answer, check_pings_and_message])
def test_a_standby_keeps_a_waiting_stream_alive_too(server, occupy, check):
    with Served(server.folder, *HANDLER, env=ENV) as standby:
        check(standby, occupy())


def test_the_official_client_skips_the_comments(client, occupy):
    free = occupy()
    with ask(client, "hi", "single", stream=True) as stream:
        free()
        assert text_of(stream) == "hi"


@pytest.mark.parametrize("api", ["chat", "responses"])
def test_a_late_error_is_an_event_with_its_status_and_code(client, occupy, api):
    import openai  # noqa: PLC0415  # slow to import

    free = occupy()
    if api == "chat":
        stream = ask(client, "status 401", "single", stream=True)
    else:
        stream = client.responses.create(model="single", input="status 401", stream=True)
    free()
    with stream, pytest.raises(openai.APIError) as raised:
        list(stream)
    assert (raised.value.body["status"], raised.value.code) == (401, "their_code")


def test_a_stream_that_cannot_start_in_time_ends_with_429_and_a_whole_call_keeps_that_status(client, occupy):
    import openai  # noqa: PLC0415  # slow to import

    occupy("impatient")
    with pytest.raises(openai.APIError) as raised:
        list(ask(client, "hi", "impatient", stream=True))
    # On a very busy machine the call expires before the first comment, and the response itself has the status.
    status = raised.value.body.get("status") or raised.value.status_code
    assert (status, raised.value.code) == (429, "rate_limit_exceeded")
    refused(429, ask, client, "hi", "impatient")


def test_a_waiting_stream_whose_key_is_revoked_ends_without_reaching_the_model(server, provider, occupy):
    import openai  # noqa: PLC0415  # slow to import

    made = ok(server.http.post("/keys", json={"tenant": unique(), "role": "submitter"}), 201)
    prompt = unique()
    occupy()
    with client_of(server, made["key"], max_retries=0) as client, ask(client, prompt, "single", stream=True) as stream:
        ok(server.http.delete(f"/keys/{made['id']}"))
        with pytest.raises(openai.APIError, match="revoked"):
            list(stream)
    assert prompt not in provider.prompts
