"""A chain in which a handler cannot take a model's answers is refused before the first call."""

import json
from pathlib import Path

import pytest

from tests.unit.batches.bench import request_with
from wsaios.batches.plan.planner import prepare
from wsaios.bootstrap.lanes import lanes_of
from wsaios.bootstrap.log import StderrLog
from wsaios.bootstrap.settings import Settings
from wsaios.config.file import Config
from wsaios.config.sections.models import ModelConfig
from wsaios.definitions.chains import Chain
from wsaios.kernel.errors import InvalidInput
from wsaios.registry.registry import Registry


def fields(*names):
    return {"type": "object", "properties": {name: {"type": "string"} for name in names}, "required": list(names)}


def check(chain, row, prompt=None):
    registry = Registry(Config(Path()), lanes_of(Settings()), StderrLog())
    for name, config in {"chat": {}, "judge": {}, "embed": {}, "rater": {"schema": fields("mood")}}.items():
        registry.add_model(name, ModelConfig(**config))
    registry.add_handler("one", lambda answer: answer)
    registry.add_handler("two", lambda mood, reason: mood + reason)
    registry.add_handler("model/all-MiniLM-L6-v2", lambda rows: rows, batch_size=2)
    names = [name if name in {"one", "two"} else f"model/{name}" for name in chain.split()]
    return Chain("then", names, registry.specs.get, {names[-1]: prompt} if prompt else {}).check_answer(row)


@pytest.mark.parametrize(
    "chain, row, reason",
    [
        ("chat judge", {"schema": fields("mood")}, r"model/chat answers with the JSON of its schema \(mood\), but"),
        ("chat judge", {"schema": fields("prompt", "mood")}, "no fields of its own"),
        ("chat judge", {"schema": {"enum": [1, 2]}}, "model/judge takes text"),
        ("chat judge", {"schema": {"$ref": "#/$defs/a", "$defs": {"a": fields("mood")}}}, "mood"),
        ("chat judge", {"schema": {"anyOf": [fields("mood"), {"type": "array"}]}}, "mood"),
        ("chat judge", {"url": "/v1/completions", "body": {}}, "a whole response"),
        ("chat rater judge", {}, "model/rater answers"),
        ("rater embed", {}, "an object with `text`"),
        ("rater all-MiniLM-L6-v2", {}, "an object with `text`"),
        ("embed chat", {}, "a vector"),
        ("one all-MiniLM-L6-v2 chat", {}, "a vector"),
        ("chat two", {}, "answers with text, but two takes the arguments mood, reason"),
        ("rater two", {}, "two takes the arguments"),
    ],
)
def test_a_chain_that_cannot_work_is_refused(chain, row, reason):
    with pytest.raises(InvalidInput, match=reason):
        check(chain, row)


@pytest.mark.parametrize(
    "chain, row",
    [
        ("chat judge embed one", {}),
        ("rater one judge", {}),
        ("rater judge", {"schema": None}),
        ("chat judge", {"schema": {"enum": ["good", "bad"]}}),
        ("chat judge", {"schema": fields("prompt", "system")}),
        ("chat judge", {"schema": {"anyOf": [fields("mood"), {"type": "string"}]}}),
        ("chat judge", {"schema": {"$ref": "#"}}),
        ("chat embed", {"schema": fields("text", "mood")}),
        ("chat two", {"schema": fields("mood", "reason")}),
        ("chat two", {"schema": {"type": "object"}}),
        ("one two", {}),
    ],
)
def test_a_chain_that_may_work_is_accepted(chain, row):
    assert check(chain, row) is None


@pytest.mark.parametrize(
    "chain, row, prompt",
    [
        ("rater judge", {}, "{result} {result.mood} {review}"),
        ("chat judge", {"schema": {"type": "object"}}, "{result.anything}"),
        ("chat embed", {"schema": {"type": "array"}}, "{result[0]}"),
        ("one judge", {}, "{result.anything}"),
    ],
)
def test_a_stage_with_a_template_takes_any_answer(chain, row, prompt):
    assert check(chain, row, prompt) is None


@pytest.mark.parametrize(
    "chain, prompt, reason",
    [
        ("rater judge", "{result.moood}", r"schema \(mood\), so \{result.moood\} in the prompt of model/judge"),
        ("chat judge", "{result.mood}", "answers with text"),
        ("one embed judge", "{result.mood}", "answers with a vector"),
    ],
)
def test_a_template_that_needs_a_field_that_the_answer_lacks_is_refused(chain, prompt, reason):
    with pytest.raises(InvalidInput, match=reason):
        check(chain, {}, prompt)


def test_batch_run_checks_the_chain_with_its_schema():
    Path("in.csv").write_text("prompt\ntea\n")
    Path("mood.json").write_text(json.dumps(fields("mood")))
    request = request_with(
        source="in.csv", out="o.jsonl", model="openai:a", then=("model/openai:b",), schema="mood.json"
    )
    with pytest.raises(InvalidInput, match="then: model/openai:a answers with the JSON"):
        prepare(request, Path.cwd(), lambda _: None, lambda _: None)
