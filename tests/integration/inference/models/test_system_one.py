"""Decision models: the protocol, their use for labels, as the cheap model and in comparisons, and what is refused."""

import asyncio
import json
import math
from itertools import count
from pathlib import Path

import pytest
from typesafe_sdk import Choice, TypeSafeAuthenticationError, TypeSafeClient

import wsaios
from tests.acceptance.model_service import Reply, chat
from tests.integration.batches.interfaces.ways import Way, finished
from tests.servers.system_one_service import INPUT_TOKENS, KEY, VERSION, system_one_service
from tests.servers.wsaios_serve import Served
from wsaios import Scheduler
from wsaios.cli.application import build_app
from wsaios.config.sections.models import model_config
from wsaios.inference.published_prices import published_price
from wsaios.inference.serving.registry import declaration
from wsaios.kernel.errors import InputError, InvalidInput, TaskFailed

JEV = "system-one:jev-latest"
LABELS = ["even", "odd"]
ASKED = {"prompt": "{text}", "labels": LABELS, "quiet": True}
DECLARED = f'[models.jev]\nmodel = "{JEV}"\n[models.chat]\n'
IMAGE = [{"role": "user", "content": [{"type": "image_url", "image_url": {"url": "data:image/png;base64,AA=="}}]}]
REFUSED = {
    "needs labels": {"labels": None},
    "at most 255 labels, not 256": {"labels": [f"label {each}" for each in range(256)]},
    "takes no schema": {"labels": None, "schema": {"type": "object"}},
    "has no parameter 'temperature'": {"params": {"temperature": 0}},
}
REFUSED_AS_MODEL = {"exactly one label": {"multi_label": True}, "no batch API": {"provider_batch": True}}


@pytest.fixture(scope="module")
def shared_service():
    with system_one_service() as running:
        yield running


@pytest.fixture(autouse=True)
def service(shared_service, environment, monkeypatch):
    for name, value in shared_service.environment.items():
        monkeypatch.setenv(name, value)
    shared_service.reset()
    return shared_service


def kind(text):
    return LABELS[int(text.split()[1]) % 2]


def rows(number):
    return [{"text": f"row {each}", "kind": LABELS[each % 2]} for each in range(number)]


def answer_chats(request):
    return chat(kind(request.body["messages"][-1]["content"])) if "messages" in request.body else None


def test_the_official_client_accepts_the_imitation_and_sends_what_we_send(service):
    question = Choice(instructions="Be strict.", criteria={"good": "Praise", "bad": None})
    root = service.environment["SYSTEM_ONE_BASE_URL"]
    with TypeSafeClient(api_key=KEY, base_url=root) as client:
        response = client.system_one(state="It is bad", questions={"label": question}, model="jev-latest")
    with TypeSafeClient(api_key="wrong", base_url=root) as client, pytest.raises(TypeSafeAuthenticationError):
        client.system_one(state="It is bad", questions={"label": question}, model="jev-latest")
    answer = response.answers["label"]
    assert (response.model, answer.choice, answer.probabilities) == (VERSION, "bad", {"good": 0.1, "bad": 0.9})
    options = {"prompt": "It is {text}", "system": "Be strict.", "labels": {"good": "Praise", "bad": ""}}
    (row,) = wsaios.map([{"text": "bad"}], model=JEV, quiet=True, **options)
    assert row["result"] == "bad"
    assert service.decisions[-1] == service.decisions[0]


def test_a_dry_run_shows_the_question_that_is_sent(service, capfd):
    Path("in.csv").write_text("text\nrow 1\n")
    words = ["batch", "run", "in.csv", "--model", JEV, "--prompt", "{text}", "--labels", "even,odd", "--dry-run"]
    with pytest.raises(SystemExit):
        build_app(["batch"])([*words, "--system", "Be strict.", "--out", "out.csv"])
    shown = 'row 1\n  instructions: Be strict.\n  state: row 1\n  criteria: {"even": null, "odd": null}\ndry run'
    assert shown in capfd.readouterr().out
    assert not service.requests


def test_the_command_counts_the_cost_and_reuses_answers(service, capfd):
    def run(text):
        Path("in.csv").write_text(text)
        words = ["batch", "run", "in.csv", "--model", JEV, "--base-url", service.url, "--prompt", "{text}"]
        with pytest.raises(SystemExit) as exited:
            build_app(["batch"])([*words, "--labels=-1,1.0", "--price", "1000,0", "--out", f"{len(text)}.jsonl"])
        assert exited.value.code == 0
        return [json.loads(line)["result"] for line in Path(f"{len(text)}.jsonl").read_text().splitlines()]

    assert run("text\nis 1.0\nis -1\n") == ["1.0", "-1"]
    assert f"{2 * INPUT_TOKENS * 1000 / 1e6:.2f}" in "".join(capfd.readouterr())
    assert run("text\nis -1\nis 1.0\nnew 1.0\n") == ["-1", "1.0", "1.0"]
    assert len(service.decisions) == 3


def test_a_conversation_is_the_state_and_the_probabilities_are_logprobs(service):
    turns = [{"role": "user", "content": "Seven?"}, {"role": "assistant", "content": "That is odd."}]
    params = {"logprobs": True, "top_logprobs": 2}
    service.decide = lambda *_: ("odd", 1.0)
    wsaios.map([{"messages": turns}], model=JEV, labels=LABELS, quiet=True)
    assert service.decisions[0]["state"] == turns
    (row,) = wsaios.map(rows(1), model=JEV, params=params, **ASKED)
    (token,) = row["result"]["logprobs"]["content"]
    assert [(each["token"], math.exp(each["logprob"])) for each in token["top_logprobs"]] == [("odd", 1), ("even", 0)]


@pytest.mark.slow
def test_as_the_cheap_model_it_is_ranked_by_its_probabilities_despite_ties(service):
    def decide(state, _labels):
        return ("even", 0.55) if int(state.split()[1]) % 5 == 0 else (kind(state), 0.99)

    service.decide, service.script = decide, answer_chats
    found = wsaios.map(rows(200), model="big", cheap_model=JEV, agreement=0.95, confidence=0.8, **ASKED)
    kept = [row for row in found if row["model"] == JEV]
    assert (len(service.decisions), len(service.prompts)) == (200, 200 - len(kept))
    assert len(kept) >= 50
    assert sum(row["result"] == each["kind"] for row, each in zip(found, rows(200), strict=True)) >= 190


@pytest.mark.slow
def test_a_recall_target_protects_a_label_that_it_never_chooses(service):
    service.decide, service.script = lambda *_: ("even", 0.99), answer_chats
    texts = [{"text": f"row {2 * each + (each % 25 == 0)}"} for each in range(100)]
    found = wsaios.map(texts, model="big", cheap_model=JEV, agreement=0.8, recall={"odd": 0.9}, **ASKED)
    assert [row["result"] for row in found] == [kind(each["text"]) for each in texts]


@pytest.mark.slow
def test_it_answers_online_before_a_model_whose_rows_go_to_a_batch_api(service, gpt):
    options = {"model": "gpt-6-luna", "cheap_model": JEV, "provider_batch": True, "labels": ["positive", "negative"]}
    found = wsaios.map([{"text": f"great {each}"} for each in range(8)], **ASKED | options)
    assert ({row["result"] for row in found}, len(service.decisions)) == ({"positive"}, 8)


@pytest.mark.slow
def test_a_comparison_recommends_it_if_it_is_as_good_and_cheaper(service, capfd):
    service.decide, service.script = lambda state, _: (kind(state), 0.9), answer_chats
    Path("in.jsonl").write_text("\n".join(map(json.dumps, rows(300))))
    words = ["compare", "in.jsonl", "--prompt", "{text}", "--labels", "even,odd", "--expect", "kind", "--json"]
    with pytest.raises(SystemExit):
        build_app(["compare"])([*words, "--model", "big", "--price", "10,40", "--model", JEV, "--price", "0.04,0"])
    assert json.loads(capfd.readouterr().out)["recommended"]["model"] == JEV


@pytest.mark.parametrize("status", [429, 529])
def test_rate_limits_and_overload_use_no_attempt(service, status):
    calls = count()
    service.script = lambda _: None if next(calls) else Reply(status, {"detail": "Busy"}, {"retry-after-ms": "1"})
    (row,) = wsaios.map([{"text": "odd"}], model=JEV, max_attempts=1, **ASKED)
    assert (row["result"], len(service.decisions)) == ("odd", 2)


def test_a_second_endpoint_answers_when_the_first_fails(service):
    endpoints = [f'{{base_url = "{service.url}", model = "{name}", weight = {n}}}' for name, n in (("a", 1), ("b", 0))]
    Path("wsaios.toml").write_text(f'[models.jev]\nbackend = "system-one"\nendpoints = [{", ".join(endpoints)}]\n')
    service.script = lambda request: Reply(503, {"detail": "Down"}) if request.body["model"] == "a" else None
    (row,) = wsaios.map([{"text": "odd"}], model="jev", **ASKED)
    assert (row["result"], [each["model"] for each in service.decisions]) == ("odd", ["a", "b"])


@pytest.mark.parametrize(
    "status, body, words",
    [
        (400, {"detail": {"error_type": "max_tokens_exceeded"}}, "max_tokens_exceeded"),
        (413, {"detail": "Too large"}, "Too large"),
        (200, {"answers": {"label": {"type": "refusal"}}}, "no choice"),
        (200, {"answers": {"label": {"choice": "other", "probabilities": {"other": 1}}}}, "none of the labels"),
    ],
)
async def test_a_row_without_a_usable_answer_fails_alone_and_is_sent_once(service, status, body, words):
    usage = {"usage": {"input_tokens": 5, "output_tokens": 0}} if status == 200 else {}
    service.script = lambda request: Reply(status, body | usage) if request.body["state"] == "row 1" else None
    found = await asyncio.to_thread(wsaios.map, rows(3), model=JEV, **ASKED)
    assert [words in str(row) for row in found] == [False, True, False]
    assert len(service.decisions) == 3


@pytest.mark.parametrize("role", [{"model": "jev"}, {"model": "chat", "cheap_model": "jev"}])
def test_map_refuses_what_it_cannot_do_before_any_call(service, role):
    Path("wsaios.toml").write_text(DECLARED)
    Path("photo.png").write_bytes(b"\x89PNG\r\n\x1a\n")
    refused = REFUSED | {"reads only text": {"attach": ["photo"]}} | ({} if "cheap_model" in role else REFUSED_AS_MODEL)
    for words, options in refused.items():
        with pytest.raises(InvalidInput, match=f"jev is a decision model, .*{words}"):
            wsaios.map([{"text": "a", "photo": "photo.png"}], **role, **ASKED | options)
    with pytest.raises(InputError, match="reads only text"):
        wsaios.map([{"prompt": "a"}, {"messages": IMAGE}], **role, labels=LABELS)
    with pytest.raises(InputError, match=r"row 2.*has no parameter 'max_tokens'"):
        wsaios.map([{"prompt": "a"}, {"prompt": "b", "max_tokens": 5}], **role, labels=LABELS)
    assert service.requests == []


def test_a_later_stage_and_a_comparison_without_labels_are_refused_before_any_call(service):
    with pytest.raises(InvalidInput, match="a later stage has none"):
        wsaios.map(rows(2), model="big", then=[f"model/{JEV}"], **ASKED)
    Path("in.csv").write_text("text\nrow 1\n")
    with pytest.raises(SystemExit) as exited:
        build_app(["compare"])(["compare", "in.csv", "--prompt", "{text}", "--model", "big", "--model", JEV])
    assert (exited.value.code, service.requests) == (2, [])


async def test_a_batch_names_the_version_that_answered():
    Path("wsaios.toml").write_text(DECLARED)
    async with Scheduler("sqlite:///work.db") as scheduler:
        batch = await scheduler.submit_many("model/jev", [{"prompt": "odd"}], labels=LABELS)
        view = await finished(Way(None, scheduler), batch.id)
    assert [each.version for each in view.model_versions] == [VERSION]


async def test_a_scheduler_refuses_what_it_cannot_do(service):
    Path("wsaios.toml").write_text(DECLARED)
    async with Scheduler("sqlite:///work.db") as scheduler:
        for words, options in (REFUSED | REFUSED_AS_MODEL).items():
            with pytest.raises(InvalidInput, match=words):
                await scheduler.submit_many("model/jev", [{"prompt": "a"}], **{"labels": LABELS} | options)
        with pytest.raises(InvalidInput, match="reads only text"):
            await scheduler.submit_many("model/jev", [{"prompt": "a"}, {"messages": IMAGE}], labels=LABELS)
        with pytest.raises(TaskFailed, match="needs labels"):
            await (await scheduler.submit("model/jev", {"prompt": "a"})).result()
    assert service.requests == []


@pytest.mark.slow
def test_a_service_takes_labels_and_refuses_chat(service, tmp_path):
    Path("wsaios.toml").write_text(DECLARED)
    Path("in.csv").write_text("text\nodd\n")
    with Served(tmp_path, env=service.environment) as served:
        for stream in (False, True):
            body = {"model": "jev", "messages": [{"role": "user", "content": "Hello"}], "stream": stream}
            response = served.http.post(f"{served.url}/v1/chat/completions", json=body)
            assert (response.status_code, "is a decision model" in response.text) == (400, True)
        response = served.http.post("/batches", json={"handler": "model/jev", "rows": [{"prompt": "a"}]})
        assert (response.is_client_error, "needs labels" in response.text) == (True, True)
        with pytest.raises(SystemExit) as exited:
            build_app(["compare"])(["compare", "in.csv", "--prompt", "{text}", "--model", "chat", "--model", "jev"])
        assert (exited.value.code, service.requests) == (2, [])
        assert [row["result"] for row in wsaios.map([{"text": "odd"}], model="jev", **ASKED)] == ["odd"]


def test_settings_that_cannot_apply_are_refused():
    for key, value in (("schema", {"type": "object"}), ("api", "embeddings"), ("family", "gpt-6-luna")):
        with pytest.raises(InvalidInput, match=f"jev.{key}"):
            model_config("jev", {"backend": "system-one", key: value})
    Path("wsaios.toml").write_text(f'[models."{JEV}"]\nparams = {{temperature = 0}}\n')
    with pytest.raises((InvalidInput, InputError), match="has no parameter 'temperature'"):
        wsaios.map(rows(1), model=JEV, **ASKED)


def test_the_prefix_chooses_the_backend_and_the_provider_has_a_published_price():
    assert declaration(JEV, None, {})[0].backend == "system-one"
    (rates,) = published_price("https://api.typesafe.ai/v1", "jev-latest").periods[0].rates
    assert (rates.input > 0, rates.output) == (True, 0)
