"""Real models in worker processes, and behind ``transformers serve``."""

import asyncio
import json
import math
import os
import subprocess
import sys
from pathlib import Path

import pytest
import pytest_asyncio
from msgspec.structs import replace

from tests.integration.inference.models.backend import question
from tests.servers.transformers_serve import SENTENCES, SMOL, required_model, transformers_server
from wsaios import Scheduler
from wsaios.bootstrap.log import StderrLog
from wsaios.config.file import Config
from wsaios.definitions.model_inputs import model_input
from wsaios.inference import models
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.serving.registry import Models
from wsaios.inference.serving.structured import Structured
from wsaios.inference.worker import model as worker
from wsaios.kernel.batches.batch_definition import label_schema
from wsaios.kernel.errors import ModelUnavailable, TaskFailed
from wsaios.kernel.models.model_kinds import LANGUAGE_MODEL

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]
on_shared_loop = pytest.mark.asyncio(loop_scope="module")
CAPITALS = {"France": "Paris", "Japan": "Tokyo", "Peru": "Lima"}
FRANCE = "What is the capital of France?"
STORY = "Write a long story about a cat."


@pytest.fixture(autouse=True, scope="module")
def one_thread():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("OMP_NUM_THREADS", "1")
        yield


@pytest.fixture(autouse=True)
def environment(monkeypatch, tmp_path):
    """Unlike the other tests of this folder, keep the proxies and certificates that the Hub may need."""
    monkeypatch.delenv("OPENAI_API_KEY", raising=False)
    monkeypatch.setenv("no_proxy", f"127.0.0.1,{os.environ.get('no_proxy', '')}")
    monkeypatch.chdir(tmp_path)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def smol(one_thread):
    required_model(SMOL)
    every = Models(Config(Path.cwd()), StderrLog(), lambda: None)
    yield every.find(f"hf:{SMOL}", None).pool
    await every.unload()


def ask(text, **params):
    return question(text, **{"max_tokens": 10, **params})


def batch_run(*options):
    Path("in.csv").write_text("\n".join(["country", *CAPITALS]))
    command = [sys.executable, "-m", "wsaios", "batch", "run", "in.csv", "--out", "out.jsonl", *options]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return [json.loads(line)["result"] for line in Path("out.jsonl").read_text().splitlines()]


def assert_capitals(*options):
    answers = batch_run("--prompt", "What is the capital of {country}?", "--param", "max_tokens=10", *options)
    assert [capital in answer for capital, answer in zip(CAPITALS.values(), answers, strict=True)] == [True] * 3


def test_a_batch_runs_on_a_local_model():
    required_model(SMOL)
    assert_capitals("--model", f"hf:{SMOL}")


def test_a_batch_runs_on_transformers_serve(tmp_path):
    with transformers_server(tmp_path) as server:
        assert_capitals("--model", SMOL, "--base-url", server.url, "--param", "temperature=0", "--running", "1")


@on_shared_loop
async def test_each_row_of_a_batch_has_its_own_parameters_and_errors(smol):
    whole, cut, stopped, too_long, unknown, invalid = await smol.answer(
        [
            ask(FRANCE),
            ask(STORY, max_tokens=3),
            ask(FRANCE, stop=["nce i", "unused"]),
            ask("word " * 9000),
            ask(FRANCE, temprature=0),
            ask(FRANCE, max_tokens=0),
        ]
    )
    assert (whole.value, whole.finish_reason) == ("The capital of France is Paris.", "stop")
    assert (whole.input_tokens, whole.output_tokens) == (37, 8)
    assert (cut.finish_reason, cut.output_tokens) == ("length", 3)
    assert (stopped.value, stopped.finish_reason) == ("The capital of Fra", "stop")
    assert all(isinstance(each, InvalidRequest) for each in (too_long, unknown, invalid))
    assert "maximum context length is 8192" in str(too_long)
    assert "'temprature'" in str(unknown)
    assert "max_tokens" in str(invalid)


def with_schema(schema, **params):
    return model_input(FRANCE, LANGUAGE_MODEL, system=None, params={"max_tokens": 16, **params}, schema=schema)


@on_shared_loop
async def test_answers_that_do_not_fit_are_asked_for_again_with_a_constraint(smol):
    labels = {'say "yes"': "", "退款": ""}
    city = {"properties": {"city": {"enum": ["Paris"]}}, "required": ["city"], "additionalProperties": False}
    schemas = [label_schema(labels), label_schema({"a": "", "b": ""}, several=True), {"type": "object", **city}]
    one, several, fields = await Structured(smol.answer, 2)(list(map(with_schema, schemas)))
    assert one.value in labels
    assert isinstance(several.value, list)
    assert fields.value == {"city": "Paris"}


@on_shared_loop
async def test_a_constraint_leaves_the_logprobs_and_the_thinking_as_they_were(smol):
    given = replace(ask(FRANCE, logprobs=True, top_logprobs=1), schema=label_schema({"x": "", "y": ""}))
    unsupported = replace(ask(FRANCE, max_tokens=1), schema={"not": {"type": "string", "pattern": "(?=a)"}})
    again = [replace(given, constrain_after=reasoning) for reasoning in ("", "<think>Hard.</think>")]
    free, constrained, reasoned, other = await smol.answer([given, *again, unsupported])
    assert (free.value, free.constrain_after, other.constrain_after) == ("The", "", None)
    assert {constrained.value.strip(), reasoned.value.strip()} <= {"x", "y"}
    first = constrained.logprobs["content"][0]
    assert first["top_logprobs"][0]["token"] == free.value
    assert first["logprob"] < math.log(0.01)
    assert reasoned.thinking == "Hard."


@on_shared_loop
async def test_a_seed_gives_the_same_sample_in_any_batch(smol):
    seeded, other = (ask(STORY, temperature=5, seed=seed, max_tokens=6) for seed in (1, 2))
    narrow, greedy = ask(STORY, temperature=5, top_p=0, max_tokens=6), ask(STORY, max_tokens=6)
    (alone,) = await smol.answer([seeded])
    outputs = [each.value for each in await smol.answer([other, seeded, narrow, greedy])]
    assert outputs[0] != outputs[1] == alone.value
    assert outputs[1] != outputs[2] == outputs[3]


@on_shared_loop
async def test_a_response_format_is_added_to_the_prompt(smol):
    plain = ask(FRANCE, max_tokens=1)
    schema = {"type": "object", "required": ["capital"]}
    shaped = ask(FRANCE, max_tokens=1, response_format={"type": "json_schema", "json_schema": {"schema": schema}})
    any_json = ask(FRANCE, max_tokens=1, response_format={"type": "json_object"})
    # The messages of an input with a schema already ask for it.
    inputs = [plain, replace(plain, schema=schema), any_json, shaped]
    least, same, middle, most = [each.input_tokens for each in await smol.answer(inputs)]
    assert least == same < middle < most


@on_shared_loop
async def test_a_stream_yields_pieces_and_ends_with_the_counts(smol):
    pieces = []
    (output,) = await smol.answer([ask(FRANCE, stop="is P")], on_piece=lambda _, piece: pieces.append(piece) or True)
    assert len(pieces) > 2
    assert output.value == "The capital of France "
    assert "".join(pieces) == output.value
    assert (output.finish_reason, output.input_tokens) == ("stop", 37)


@on_shared_loop
async def test_a_cancelled_call_stops_generating(smol, monkeypatch):
    monkeypatch.setattr(worker, "CANCEL_GRACE_S", 3600)
    # A negative penalty makes it repeat itself, for far longer than this test's time limit.
    endless = ask(STORY, max_tokens=8000, frequency_penalty=-2)
    begun = asyncio.Event()
    call = asyncio.create_task(smol.answer([endless], on_piece=lambda *_: begun.set() or True))
    await begun.wait()
    call.cancel()
    await asyncio.wait([call])
    (output,) = await smol.answer([ask(FRANCE)])
    assert "Paris" in output.value


async def test_a_model_in_a_folder_without_a_chat_template_continues_the_text():
    folder = Path("plain")
    folder.mkdir()
    source = required_model(SMOL)
    for name in ("model.safetensors", "tokenizer.json"):
        (folder / name).symlink_to(source / name)
    for name, changes in (("config.json", {"max_position_embeddings": 8}), ("tokenizer_config.json", {})):
        settings = json.loads((source / name).read_text()) | changes
        settings.pop("chat_template", None)
        (folder / name).write_text(json.dumps(settings))
    Path("wsaios.toml").write_text('[models.plain]\nbackend = "transformers"\ndevice = "cpu"\n')
    async with Scheduler("sqlite:///work.db") as scheduler:
        prompts = ("one, two, three,", "word " * 20)
        fits, too_long = [await scheduler.submit("model/plain", {"prompt": prompt}) for prompt in prompts]
        assert await fits.result() == " four,"
        with pytest.raises(TaskFailed, match="maximum context length is 8"):
            await too_long.result()
        assert (await fits.status()).finish_reason == "length"
        assert (await too_long.status()).attempt == 1


async def test_a_sentence_transformers_model_gives_the_published_similarities():
    required_model(SENTENCES)
    # Source: the usage example at sbert.net.
    texts = ["The weather is lovely today.", "word " * 600, "It's so sunny outside!", "He drove to the stadium."]
    rows = [*({"text": text} for text in texts), {"text": texts[0], "params": {"dimensions": 8}}]
    async with Scheduler("sqlite:///work.db") as scheduler:
        scheduler.add_model(f"hf:{SENTENCES}")
        tasks = await asyncio.gather(*(scheduler.submit(f"model/hf:{SENTENCES}", row) for row in rows))
        weather, long, sunny, stadium, short = [await task.result() for task in tasks]
    similarities = [sum(a * b for a, b in zip(weather, other, strict=True)) for other in (sunny, stadium)]
    assert similarities == pytest.approx([0.6660, 0.1046], abs=1e-4)
    assert (len(long), len(short), math.hypot(*short)) == (384, 8, pytest.approx(1))


def test_damaged_weights_are_reported_when_the_model_loads():
    Path("damaged").mkdir()
    Path("damaged/config.json").write_bytes((required_model(SMOL) / "config.json").read_bytes())
    Path("damaged/model.safetensors").write_text("not weights")
    with pytest.raises(ModelUnavailable, match=r"model hf:damaged: loading failed: .*header"):
        models.pull("hf:damaged")
