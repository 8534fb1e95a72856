"""A kind of model is one declaration, which refuses what such a model cannot do before any call."""

import msgspec
import pytest

import wsaios
from wsaios import Scheduler
from wsaios.kernel.errors import InvalidInput, TaskFailed
from wsaios.kernel.models.model_kinds import EMBEDDING_MODEL, KIND_OF_API, LANGUAGE_MODEL, ModelKind
from wsaios.kernel.tasks.task import ModelSpec

SCORER = ModelKind(
    noun="a scorer",
    apis=("completions",),
    urls=("/v1/completions",),
    input_name="text",
    method="generate",
    output="scores",
    refused_options=("system", "fields", "schema", "labels"),
)
"""A third kind. It borrows an API that the settings and the fake provider already have."""
MESSAGES = [{"role": "user", "content": "tea"}]
ROWS = [{"text": "tea"}]


@pytest.fixture(autouse=True)
def scorer(provider, monkeypatch, tmp_path):
    monkeypatch.setitem(KIND_OF_API, "completions", SCORER)
    monkeypatch.chdir(tmp_path)
    (tmp_path / "wsaios.toml").write_text('[models.scorer]\napi = "completions"\n[models.chat]\n')


@pytest.mark.parametrize("kind", [LANGUAGE_MODEL, EMBEDDING_MODEL, SCORER], ids=lambda kind: kind.noun)
def test_a_kind_reaches_another_process(kind):
    assert msgspec.json.decode(msgspec.json.encode(ModelSpec.of(kind)), type=ModelSpec).kind is kind


@pytest.mark.parametrize("kind, embeds", [(LANGUAGE_MODEL, False), (EMBEDDING_MODEL, True)])
def test_the_kinds_of_earlier_releases_are_sent_as_embeds_alone(kind, embeds):
    sent = msgspec.to_builtins(ModelSpec.of(kind))
    assert sent["embeds"] is embeds
    assert "other_api" not in sent


@pytest.mark.parametrize(
    "name, value",
    [("system", "Be brief."), ("labels", ["good", "bad"]), ("schema", {"type": "object"}), ("fields", ["total"])],
)
def test_map_refuses_an_option_before_any_call(provider, name, value):
    with pytest.raises(InvalidInput, match=f"{name}: .*a scorer"):
        wsaios.map(ROWS, model="scorer", prompt="{text}", ledger="work.db", quiet=True, **{name: value})
    assert provider.requests == []


async def test_a_scheduler_refuses_chats_labels_and_schemas_before_any_call(provider):
    async with Scheduler("sqlite:///work.db") as scheduler:
        with pytest.raises(InvalidInput, match="labels: does not apply to model/scorer"):
            await scheduler.submit_many("model/scorer", ROWS, labels=["good", "bad"])
        with pytest.raises(InvalidInput, match=r"cheap_model: .* scorer is a scorer"):
            await scheduler.submit_many("model/chat", ROWS, prompt="{text}", cheap_model="scorer")
        for arguments, reason in [
            ({"url": "/v1/chat/completions", "body": {"messages": MESSAGES}}, "computes scores"),
            ({"messages": MESSAGES}, "text: is missing"),
            ({"text": "tea", "schema": {"type": "object"}}, "neither a schema nor labels"),
        ]:
            task = await scheduler.submit("model/scorer", arguments)
            with pytest.raises(TaskFailed, match=reason):
                await scheduler.result(task)
        assert provider.requests == []

        await scheduler.result(await scheduler.submit("model/scorer", {"text": "tea"}))
        assert len(provider.requests) == 1
