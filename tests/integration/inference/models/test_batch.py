"""Batches through a model: prompts, options, and when earlier results are reused."""

import json
import sys
from pathlib import Path

import pytest

from tests.acceptance.model_service import error
from tests.integration.inference.models.batch_plans import plan, run
from tests.unit.batches.bench import Listener
from wsaios.batches.plan.planner import BatchPlan
from wsaios.batches.run.file_run import BatchRun
from wsaios.kernel.errors import InvalidInput, ModelUnavailable

MESSAGES = [{"role": "user", "content": "tea"}]


@pytest.fixture(autouse=True)
def files(environment, service, monkeypatch):
    monkeypatch.setenv("OPENAI_BASE_URL", service.url)
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    Path("in.csv").write_bytes(b"id,prompt\na,tea\nb,milk\n")
    yield
    sys.modules.pop("edited_job", None)


def arguments(row, **options):
    Path("in.jsonl").write_text(json.dumps(row))
    (found,) = plan("in.jsonl", **options).arguments()
    return found


def write_job(text):
    sys.modules.pop("edited_job", None)
    Path("edited_job.py").write_text(text)


@pytest.mark.parametrize(
    "row, template, prompt",
    [
        ({"a": "{b} {{ {0} %s", "b": "x"}, "{a}|{b}", "{b} {{ {0} %s|x"),
        ({"a": "x"}, '{{"k": "{a}"}} {{{a}}}', '{"k": "x"} {x}'),
        ({"first name": "x", "a.b": "y", "评论": "z"}, "{first name}{a.b}{评论}", "xyz"),
        ({"a": None, "b": True, "c": ["é", 1]}, "{a}|{b}|{c}", '|true|["é",1]'),
    ],
)
def test_a_template_inserts_cells_verbatim(row, template, prompt):
    assert arguments(row, template=template) == {"prompt": prompt}


@pytest.mark.parametrize(
    "row, options, expected",
    [
        ({"prompt": "{x}", "other": "ignored"}, {}, {"prompt": "{x}"}),
        ({"messages": MESSAGES}, {}, {"messages": MESSAGES}),
        ({"prompt": "", "messages": json.dumps(MESSAGES)}, {}, {"messages": MESSAGES}),
        ({"question": "tea"}, {"mapping": {"prompt": "question"}}, {"prompt": "tea"}),
        ({"text": "tea", "other": 1}, {"model": "text-embedding-3-small"}, {"text": "tea"}),
    ],
)
def test_without_a_template_a_column_is_the_input(row, options, expected):
    assert arguments(row, **options) == expected


def test_a_prompt_file_is_the_same_as_its_text():
    Path("prompt.txt").write_bytes(b"\xef\xbb\xbfSay:\r\n{prompt}\r\n")
    assert plan(file="prompt.txt").key == plan(template="Say:\n{prompt}").key


def test_parameters_are_json_if_possible():
    params = ("temperature=0", 'stop=["."]', "user=a=b", "effort=NaN")
    expected = {"temperature": 0, "stop": ["."], "user": "a=b", "effort": "NaN"}
    assert arguments({"prompt": "tea"}, params=params)["params"] == expected


@pytest.mark.parametrize(
    "row, options, reason",
    [
        ({"a": 1}, {"template": "{b}"}, "no column 'b'; available columns: 'a'"),
        ({"a": 1}, {"template": "{a.__class__}"}, "{a.__class__} has no value: 'a' is a number"),
        ({"a": 1}, {"template": "{a} }"}, "for literal braces"),
        ({"a": 1}, {"template": "{{a}}"}, "every row would get the same prompt"),
        ({"a": 1}, {"template": "{a}", "file": "p.txt"}, "either prompt or prompt_file"),
        ({"a": 1}, {"template": "{a}", "mapping": {"prompt": "a"}}, "cannot be combined with a template"),
        ({"a": 1}, {"file": "p.txt"}, "p.txt: cannot be read"),
        ({"a": 1}, {}, "give a template with prompt"),
        ({"prompt": 1}, {}, "'prompt' must be a string"),
        ({"messages": "hello"}, {}, "must be a list of messages"),
        ({"prompt": "a", "messages": MESSAGES}, {}, "both 'prompt' and 'messages'"),
        ({"prompt": "a"}, {"params": ("temperature",)}, "NAME=VALUE"),
        ({"prompt": "a"}, {"params": ("stop=[.]",)}, "not valid JSON"),
        ({"prompt": "a"}, {"params": ("seed=1", "seed=2")}, "given twice"),
        ({"prompt": "a"}, {"system": "\udcff"}, "not valid UTF-8"),
        ({"prompt": "a"}, {"base_url": "localhost:8000"}, "base_url: must be an http or https URL"),
        ({"prompt": "a"}, {"running": 0}, "running: must be an integer"),
        ({"text": "a"}, {"model": "embed", "system": "x"}, "takes no system text"),
        ({"s": "1"}, {"handler": "json:loads", "system": "x"}, "system: applies only to a model"),
        ({"s": "1"}, {"handler": "json:loads", "base_url": "http://127.0.0.1"}, "base_url: applies only"),
    ],
)
def test_a_mistake_is_refused_while_planning(row, options, reason):
    with pytest.raises(InvalidInput) as caught:
        arguments(row, **options)
    assert reason in str(caught.value)


@pytest.mark.parametrize(
    "configured, options, running",
    [("", {}, 32), ("", {"running": 500}, 500), ("running = 4", {}, 4), ("running = 4", {"running": 8}, 8)],
)
def test_running_overrides_the_configured_and_the_default_concurrency(configured, options, running):
    Path("wsaios.toml").write_text(f"[models.small]\n{configured}")
    assert plan(**options).specs[0].limit.running == {"tasks": running}


def test_the_key_depends_on_everything_that_shapes_an_answer():
    variants = [{}, {"model": "large"}, {"template": "{prompt}"}, {"template": "{prompt}?"}, {"system": "x"}]
    keys = [plan(**each).key for each in [*variants, {"params": ("seed=1",)}, {"params": ("seed=2",)}]]
    for setting in ('model = "other"', 'system = "x"', "params.seed = 1", 'api = "completions"'):
        Path("wsaios.toml").write_text(f"[models.small]\n{setting}")
        keys.append(plan().key)
    assert len(set(keys)) == len(keys)
    Path("wsaios.toml").write_text("[models.small]\nrunning = 2\ntimeout_s = 5")
    assert plan(rate="1/s").key == keys[0]


async def test_an_edited_prompt_never_gets_the_old_answers(service):
    assert await run(template="{prompt}") == await run(template="{prompt}") == ["TEA", "MILK"]
    assert await run(template="{prompt}?") == ["TEA?", "MILK?"]
    assert await run(template="{prompt}?", out="other.jsonl") == ["TEA?", "MILK?"]
    assert service.prompts == ["milk", "milk?", "tea", "tea?"]


async def test_another_server_is_asked_for_a_new_output_file(spare):
    await run()
    listener = Listener()
    await run(listener, base_url=spare.url, out="other.jsonl")
    assert spare.prompts == ["milk", "tea"]
    assert "the address of model/small changed" in listener.notes[0]


async def test_an_address_that_was_corrected_during_a_batch_is_no_change_for_the_next(service, spare):
    service.script = lambda _: error(401, "no such key")
    await BatchRun(plan(), Listener(), ledger="sqlite:///work.db").go()
    await run(base_url=spare.url)
    Path("in.csv").write_bytes(b"id,prompt\na,tea\nb,milk\nc,water\n")
    listener = Listener()
    await run(listener, base_url=spare.url)
    assert listener.notes[0].partition(": ")[2] == "the content of the input"
    assert spare.prompts == ["milk", "tea", "water"]


async def test_an_edited_handler_keeps_its_output_file_only_on_request_and_fills_a_new_one_afresh():
    job = {"handler": "edited_job:ask", "id_column": "id"}
    write_job("def ask(prompt): return 'old'")
    await run(**job)
    assert await run(**job, out="copy.jsonl") == ["old", "old"]
    write_job("def ask(prompt): return 'new'")
    with pytest.raises(InvalidInput, match="the source of edited_job:ask changed"):
        await run(**job)
    assert await run(**job, resume=True) == ["old", "old"]
    assert await run(**job, out="other.jsonl") == ["new", "new"]


async def test_a_batch_without_stored_revisions_is_still_found(monkeypatch):
    job = {"handler": "edited_job:ask", "id_column": "id"}
    write_job("def ask(prompt): return 'old'")
    meta = BatchPlan.meta
    with monkeypatch.context() as patch:
        patch.setattr(BatchPlan, "meta", lambda self: {k: v for k, v in meta(self).items() if k != "revisions"})
        await run(**job)
    write_job("def ask(prompt): return 'new'")
    assert await run(**job, out="copy.jsonl") == ["old", "old"]


def test_a_handlers_key_is_that_of_release_0_1_0():
    write_job("def ask(prompt): return prompt")
    assert (
        plan(handler="edited_job:ask", id_column="id").key
        == "bf35e98ef350dd832ed124b7f88508f978fb91b0d11e3a221fbbd17d630a1950"
    )


async def test_a_batch_that_produced_nothing_does_not_block_a_corrected_command():
    Path("wsaios.toml").write_text('[models.locked]\napi_key_env = "UNSET_TEST_KEY"')
    with pytest.raises(ModelUnavailable, match="UNSET_TEST_KEY"):
        await run(model="locked")
    assert await run() == ["TEA", "MILK"]


async def test_a_configured_class_feeds_a_remote_model(service):
    write_job("class Twice:\n    def generate(self, inputs): return [each.text * 2 for each in inputs]")
    Path("models.toml").write_text('[models.own]\nbackend = "edited_job:Twice"')
    assert await run(model="own", config="models.toml", then=("model/openai:embed",)) == [[6, 1], [8, 1]]


async def test_a_text_that_cannot_be_embedded_fails_alone(service):
    service.script = lambda request: error(400, "too long") if "milk" in request.body["input"] else None
    assert await run(model="embed", template="{prompt}", max_attempts=1) == [[3, 1]]
