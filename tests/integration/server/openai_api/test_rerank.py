"""`/v1/rerank`, and models that are declared as rerankers."""

import json
import random

import pytest
from typer.testing import CliRunner

import wsaios
from tests.integration.server.openai_api.batch_helpers import client_of, create, lines_of, poll
from tests.integration.server.openai_api.chat_requests import ENV, tasks
from tests.integration.server.openai_api.own_server import RANK_TOKENS, OwnServer
from tests.integration.server.service.helpers import ok, unique
from tests.servers.output import has_crash
from tests.servers.wsaios_serve import ADMIN_KEY, ON_SQLITE, Served
from wsaios import Scheduler
from wsaios.cli.root import app
from wsaios.config.sections.models import model_config
from wsaios.kernel.errors import InvalidInput, TaskFailed

URL = "/v1/rerank"
BODY = {"query": "lamp", "documents": ["A chair.", "A lamp.", "A table."]}
MESSAGES = [{"role": "user", "content": "tea"}]
RERANKERS = ("vllm", "sglang", "litellm", "uncounted", "broken", "ollama")
OTHER_MODELS = """
[models.cached]
api = "rerank"
base_url = "{url}"
cache = true
[models.bge-reranker-v2-m3]
base_url = "{url}"
[models.embedder]
base_url = "{url}"
[models.claude]
backend = "anthropic"
base_url = "{url}"
[models.local]
backend = "tests.integration.server.openai_api.online_models:Counter"
"""


@pytest.fixture(scope="module")
def running_provider():
    with OwnServer() as running:
        yield running


@pytest.fixture
def provider(running_provider):
    running_provider.requests.clear()
    return running_provider


def configure(folder, provider):
    tables = [
        f'[models.{name}]\napi = "rerank"\nbase_url = "{provider.url(name)}"\nprice = {{ input = 1 }}\n'
        for name in RERANKERS
    ]
    (folder / "wsaios.toml").write_text("".join(tables) + OTHER_MODELS.format(url=provider.url("vllm")))


@pytest.fixture(scope="module")
def server(tmp_path_factory, running_provider):
    folder = tmp_path_factory.mktemp("rerank")
    configure(folder, running_provider)
    with Served(folder, env=ENV) as served:
        yield served
    assert not has_crash(served.output), served.output


@pytest.fixture
def key(server):
    return server.new_key(unique(), "submitter")


@pytest.fixture
def rest(server, key):
    return server.client(key)


@pytest.fixture
def gateway(server, key):
    return server.client(key, base_url=server.url)


@pytest.fixture
def folder(tmp_path, provider, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    configure(tmp_path, provider)
    return tmp_path


def rank(gateway, model="vllm", **fields):
    return gateway.post(URL, json={"model": model, **BODY, **fields})


def order(response):
    return [result["index"] for result in ok(response)["results"]]


def usage_of(rest):
    (row,) = ok(rest.get("/usage"))["items"]
    return row["calls"], row["input_tokens"], row["output_tokens"]


def test_the_path_of_coheres_second_version_is_the_same_route(server, gateway, rest):
    body = {"model": "vllm", **BODY}
    assert order(gateway.post("/v2/rerank", json=body)) == order(rank(gateway))
    assert usage_of(rest) == (2, 2 * RANK_TOKENS, 0)
    assert server.client(None, base_url=server.url).post("/v2/rerank", json=body).status_code == 401
    assert gateway.get("/v2/rerank").json()["error"]["type"] == "invalid_request_error"


def batch_line(url, body):
    return {"custom_id": "a", "method": "POST", "url": url, "body": {"model": "vllm", **body}}


def run_file(folder, line, *options):
    (folder / "in.jsonl").write_text(json.dumps(line))
    return CliRunner().invoke(app, ["batch", "run", "in.jsonl", "--out", "out.jsonl", *options])


@pytest.mark.parametrize("model", ["vllm", "litellm", "bge-reranker-v2-m3", "embedder"])
def test_a_request_is_passed_on_as_a_task_and_counted(gateway, rest, provider, model):
    assert order(rank(gateway, model, top_n=2, truncate_prompt_tokens=9)) == [1, 0]
    assert provider.requests == [("/rerank", {"model": model, **BODY, "top_n": 2, "truncate_prompt_tokens": 9})]
    assert [(task["state"], task["priority"]) for task in tasks(rest)] == [("succeeded", 100)]
    assert usage_of(rest) == (1, RANK_TOKENS, 0)


def test_the_list_of_sglang_is_returned_as_it_is(gateway):
    assert ok(rank(gateway, "sglang", top_n=1)) == [{"index": 1, "score": 1.0}]


@pytest.mark.parametrize("model", ["sglang", "uncounted"])
def test_without_usage_the_input_is_estimated_and_repeated_documents_are_no_output(gateway, rest, model):
    ok(rank(gateway, model, documents=["word " * 400]))
    _, input_tokens, output_tokens = usage_of(rest)
    assert (input_tokens // 100, output_tokens) == (5, 0)


def test_a_name_does_not_make_a_reranker(gateway, rest):
    ok(gateway.post("/v1/chat/completions", json={"model": "bge-reranker-v2-m3", "messages": MESSAGES}))
    assert {model["name"] for model in ok(rest.get("/models"))["items"] if model["reranks"]} == {*RERANKERS, "cached"}


def test_discovery_names_the_route(rest):
    (service,) = [service for service in ok(rest.get("/services"))["items"] if service["name"] == "vllm"]
    assert service["protocols"]["openai"]["url"].endswith(URL)


@pytest.mark.parametrize("model, status, reason", [("ollama", 404, "can rerank"), ("broken", 502, "not a ranking")])
def test_a_server_that_gives_no_ranking_is_an_error(gateway, model, status, reason):
    response = rank(gateway, model)
    assert response.status_code == status
    assert reason in response.json()["error"]["message"]


@pytest.mark.parametrize("model, reason", [("claude", "but not /v1/rerank"), ("local", "not on a server")])
def test_other_backends_refuse_with_the_reason(gateway, provider, model, reason):
    response = rank(gateway, model)
    assert (response.status_code, provider.requests) == (400, [])
    assert reason in response.json()["error"]["message"]


@pytest.mark.parametrize(
    "fields, param",
    [
        ({"query": None}, "query"),
        ({"query": ["lamp"]}, "query"),
        ({"documents": None}, "documents"),
        ({"documents": []}, "documents"),
        ({"documents": "A lamp."}, "documents"),
        ({"documents": ["A lamp.", 3]}, "documents[1]"),
        ({"top_n": -1}, "top_n"),
        ({"top_n": True}, "top_n"),
        ({"stream": True}, "stream"),
    ],
)
def test_a_bad_field_is_named_and_makes_no_task(gateway, rest, fields, param):
    response = rank(gateway, **fields)
    assert (response.status_code, response.json()["error"]["param"]) == (400, param)
    assert tasks(rest) == []


@pytest.mark.parametrize(
    "url, body",
    [
        ("/v1/chat/completions", {"messages": MESSAGES}),
        ("/v1/chat/completions", {"messages": MESSAGES, "stream": True}),
        ("/v1/responses", {"input": "tea"}),
        ("/v1/completions", {"prompt": "tea"}),
        ("/v1/embeddings", {"input": "tea"}),
    ],
)
def test_a_reranker_refuses_other_routes_before_any_call(gateway, provider, url, body):
    response = gateway.post(url, json={"model": "vllm", **body})
    assert (response.status_code, provider.requests) == (400, [])
    assert "computes relevance scores" in response.json()["error"]["message"]


def test_tenants_share_neither_tasks_nor_usage_nor_cached_rankings(server, gateway, rest, provider):
    other_key = server.new_key(unique(), "submitter")
    other = server.client(other_key)
    assert order(rank(gateway, "cached")) == order(rank(gateway, "cached"))
    assert len(provider.requests) == 1
    assert (tasks(other), usage_of(other)) == ([], (0, 0, 0))
    assert other.get(f"/tasks/{tasks(rest)[0]['id']}").status_code == 404
    ok(rank(server.client(other_key, base_url=server.url), "cached"))
    assert len(provider.requests) == 2


def test_a_viewer_cannot_rank(server):
    assert rank(server.client(server.new_key(unique(), "viewer"), base_url=server.url)).status_code == 403


VALUES = [None, True, 0, -1, 2, 2**70, 0.5, "", "lamp", "\0", "é" * 50, [], [[]], [None], [""], [1, 2], {}]
VALUES += [{"text": "A lamp."}, [{"text": 5}], [{"content": [{"type": "image_url"}]}], ["a", {"a": []}]]
FIELDS = ["model", "query", "documents", "top_n", "return_documents", "stream", "stream_options", "service_tier"]
FIELDS += ["n", "messages", "input", "prompt", "tools", "max_tokens", "api_key", "url", "body"]


@pytest.mark.slow
def test_no_changed_body_gets_status_500(gateway):
    rng = random.Random(105)
    statuses = set()
    for _ in range(300):
        body = {"model": rng.choice(["vllm", "sglang", "uncounted", "embedder", "bge-reranker-v2-m3", "local"]), **BODY}
        for name in rng.sample(FIELDS, rng.randint(1, 3)):
            if rng.random() < 0.1:
                body.pop(name, None)
            else:
                body[name] = rng.choice(VALUES)
        response = gateway.post(URL, json=body)
        assert response.status_code in {200, 400, 404}, (body, response.text)
        assert response.is_success or response.json()["error"]["message"]
        statuses.add(response.status_code)
    assert statuses == {200, 400, 404}


def test_a_job_of_the_batch_api_ranks(server, key):
    with client_of(server, key) as client:
        job = poll(client, create(client, [batch_line(URL, BODY)], URL))
        assert lines_of(client, job.output_file_id)["a"]["response"]["body"]["results"][0]["index"] == 1


def test_batch_run_shows_and_ranks_a_file_of_requests(folder):
    assert "  query: lamp\n  document: A chair.\n" in run_file(folder, batch_line(URL, BODY), "--dry-run").output
    assert run_file(folder, batch_line(URL, BODY)).exit_code == 0
    assert json.loads((folder / "out.jsonl").read_text())["response"]["body"]["results"][0]["index"] == 1


@pytest.mark.parametrize(
    "line, options, reason",
    [
        (batch_line("/v1/chat/completions", {"messages": MESSAGES}), [], "computes relevance scores"),
        (batch_line(URL, BODY), ["--provider-batch"], "a reranker"),
        (batch_line(URL, BODY), ["--provider-batch", "--model", "embedder"], "send them directly"),
    ],
)
def test_batch_run_refuses_a_file_before_any_call(folder, provider, line, options, reason):
    done = run_file(folder, line, *options)
    assert (done.exit_code, provider.requests) == (2, [])
    assert reason in " ".join(done.output.split())


@pytest.mark.slow
def test_a_standby_and_a_front_end_rank(folder):
    with (
        Served(folder, *ON_SQLITE, "--front-ends", 1, env=ENV) as leader,
        Served(folder, *ON_SQLITE, env=ENV) as standby,
    ):
        assert "as a standby" in standby.output
        assert len(leader.front_end_processes()) == 1
        for served in (leader, standby):
            gateway = served.client(ADMIN_KEY, base_url=served.url)
            assert order(rank(gateway)) == [1, 0, 2]
            assert ok(rank(gateway, "sglang"))[0]["index"] == 1
            assert rank(gateway, "local").status_code == 400
        assert [task["state"] for task in tasks(leader.http)].count("succeeded") == 4


@pytest.mark.parametrize(
    "options",
    [
        {"labels": ["good", "bad"]},
        {"schema": {"type": "object"}},
        {"fields": ["total"]},
        {"system": "Be brief."},
        {"prompt": "{query}"},
        {},
    ],
    ids=str,
)
def test_map_refuses_plain_rows_before_any_call(folder, provider, options):
    with pytest.raises(InvalidInput, match="a reranker"):
        wsaios.map([BODY], model="vllm", ledger="work.db", quiet=True, **options)
    assert provider.requests == []


@pytest.mark.parametrize("options", [{}, {"then_prompt": ["{result}"]}])
def test_a_reranker_is_refused_as_the_stage_after_a_text(folder, provider, options):
    rows = [{"prompt": "tea"}]
    with pytest.raises(InvalidInput, match="whole request"):
        wsaios.map(rows, model="bge-reranker-v2-m3", then=["model/vllm"], ledger="work.db", quiet=True, **options)
    assert provider.requests == []


async def test_a_task_is_a_whole_request(folder, provider):
    async with Scheduler("sqlite:///work.db") as scheduler:
        for arguments in (BODY, {"messages": MESSAGES}):
            with pytest.raises(TaskFailed, match="must be a whole request to /v1/rerank"):
                await scheduler.result(await scheduler.submit("model/vllm", arguments))
        assert provider.requests == []
        response = await scheduler.result(await scheduler.submit("model/vllm", {"url": URL, "body": BODY}))
        assert response["results"][0]["index"] == 1


@pytest.mark.parametrize(
    "settings, field",
    [
        ({"system": "Be brief."}, "system"),
        ({"schema": {"type": "object"}}, "schema"),
        ({"backend": "transformers"}, "api"),
        ({"backend": "anthropic"}, "api"),
        ({"backend": "ranking:Model"}, "api"),
    ],
)
def test_settings_that_a_reranker_cannot_use_are_refused(settings, field):
    with pytest.raises(InvalidInput) as caught:
        model_config("models.ranker", {"api": "rerank", **settings})
    assert caught.value.field == f"models.ranker.{field}"
