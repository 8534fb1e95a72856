"""Choosing the kind of a local model from its files, and the parameters that it accepts. Nothing is loaded."""

import json
from types import SimpleNamespace

import pytest

from wsaios.batches.plan.options.prompts import prompts_of
from wsaios.config.sections.models import ModelConfig
from wsaios.definitions.batch_options import BatchOptions
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.formats.responses import response_of
from wsaios.inference.huggingface.backend import TransformersBackend
from wsaios.inference.huggingface.params import GenerationParams, parse
from wsaios.inference.huggingface.prompts import render_chat, text_messages
from wsaios.kernel.errors import InvalidInput, ModelUnavailable
from wsaios.kernel.models.model_kinds import LANGUAGE_MODEL
from wsaios.kernel.ports.model import ApiRequest, ModelInput, ModelOutput


@pytest.fixture(autouse=True)
def without_required_libraries(monkeypatch):
    """Let these tests run without PyTorch, which only loading a model needs."""
    monkeypatch.setattr("wsaios.inference.huggingface.backend._LIBRARIES", ())


def backend_of(folder, architecture, api=None, **config):
    (folder / "config.json").write_text(json.dumps({"architectures": [architecture], **config}))
    return TransformersBackend("local", ModelConfig(backend="transformers", model=str(folder), api=api), folder)


@pytest.mark.parametrize(
    "architecture, api",
    [
        ("Qwen2ForCausalLM", "chat"),
        ("MarianMTModel", "chat"),
        ("PegasusForConditionalGeneration", "chat"),
        ("RobertaForSequenceClassification", "chat"),
        ("T5EncoderModel", "embeddings"),
        ("BertForMaskedLM", "embeddings"),
    ],
)
def test_the_architecture_determines_the_api(tmp_path, architecture, api):
    assert backend_of(tmp_path, architecture).api == api


@pytest.mark.parametrize(
    "architecture, config",
    [
        ("BertForTokenClassification", {}),
        ("DistilBertForQuestionAnswering", {}),
        ("WhisperForConditionalGeneration", {"num_mel_bins": 80}),
        ("Dinov2Model", {"image_size": 518}),
        ("VisionEncoderDecoderModel", {}),
        ("BertForSequenceClassification", {"id2label": {"0": "LABEL_0"}}),
        ("BertForSequenceClassification", {"problem_type": "multi_label_classification"}),
    ],
)
def test_another_kind_of_model_is_refused_by_name(tmp_path, architecture, config):
    with pytest.raises(ModelUnavailable, match=f"is a {architecture}"):
        backend_of(tmp_path, architecture, **config).find()
    assert backend_of(tmp_path, architecture, "embeddings", **config).api == "embeddings"


def test_a_cross_encoder_saved_by_sentence_transformers_is_no_embedding_model(tmp_path):
    (tmp_path / "modules.json").write_text("[]")
    (tmp_path / "config_sentence_transformers.json").write_text('{"model_type": "CrossEncoder"}')
    with pytest.raises(ModelUnavailable, match="is a CrossEncoder"):
        backend_of(tmp_path, "BertForSequenceClassification").find()


def test_fields_that_ask_for_nothing_are_ignored():
    neutral = {"logprobs": False, "top_logprobs": 0, "tools": [], "tool_choice": "auto", "parallel_tool_calls": True}
    neutral |= {"echo": False, "modalities": ["text"], "service_tier": "auto", "stop": "", "prompt_cache_key": "k"}
    assert parse(neutral, GenerationParams) == GenerationParams()
    assert parse({"logprobs": 0}, GenerationParams).alternatives == 0


@pytest.mark.parametrize(
    "params", [{"logit_bias": {"7": 1}}, {"tool_choice": "required"}, {"echo": True}, {"top_logprobs": 2}]
)
def test_a_field_that_cannot_take_effect_is_refused(params):
    with pytest.raises(InvalidRequest, match=next(iter(params))):
        parse(params, GenerationParams)


class Template:
    def apply_chat_template(self, messages, **_):
        return " ".join(each["content"].upper() for each in messages if each["role"] in {"system", "user"})


def test_no_message_is_lost_in_the_chat_template():
    def render(role):
        given = ModelInput([{"role": role, "content": "be brief"}, {"role": "user", "content": "hi"}])
        return render_chat(Template(), text_messages(given), {})

    assert render("developer") == "BE BRIEF HI"
    with pytest.raises(InvalidRequest, match="skips message 1, whose role is 'tool'"):
        render("tool")


def test_the_completions_api_gets_logprobs_in_its_own_shape():
    other = {"token": "Oh", "logprob": -2.0}
    content = [
        {"token": "Hi", "logprob": -0.5, "top_logprobs": [other]},
        {"token": "!", "logprob": 0, "top_logprobs": []},
    ]
    output = ModelOutput("Hi!", "stop", logprobs={"content": content})
    response = response_of(ApiRequest("/v1/completions", {}), [output], model="m", unique="1", created_s=0).value
    assert response["choices"][0]["logprobs"] == {
        "tokens": ["Hi", "!"],
        "token_logprobs": [-0.5, 0],
        "top_logprobs": [{"Oh": -2.0, "Hi": -0.5}, {"!": 0}],
        "text_offset": [0, 2],
    }


def test_attachments_are_refused_before_a_batch_starts(tmp_path):
    model = SimpleNamespace(backend=backend_of(tmp_path, "Qwen2ForCausalLM"), kind=LANGUAGE_MODEL)
    with pytest.raises(InvalidInput, match="attach: a local Hugging Face model reads only text"):
        prompts_of(BatchOptions(prompt="Describe it"), model, attaches="attach")
