"""A repeated call gets new answers after a change that affects them, and pays for no answer that exists."""

import pytest

import wsaios
from tests.acceptance.model_service import chat
from tests.integration.batches.interfaces.ways import HANDLER, finished, in_python, rows_of, until
from wsaios import Scheduler
from wsaios.config.sections.models import ModelConfig
from wsaios.inference.custom import CustomModel
from wsaios.inference.huggingface.backend import TransformersBackend

CELL = """
class Labeller:
    def __init__(self, label):
        self.label = label

    def generate(self, inputs):
        return [self.label + "%s" for _ in inputs]
"""


class Labeller:
    def __init__(self, label):
        self.label = label

    def generate(self, inputs):
        return [self.label for _ in inputs]


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def from_notebook(suffix):
    names = {"__name__": "__main__"}
    exec(CELL % suffix, names)  # noqa: S102  # as a notebook runs a cell
    return names["Labeller"]


async def label_with(instance):
    async with Scheduler("sqlite:///work.db") as scheduler:
        scheduler.add_model("own", instance)
        (row,) = await scheduler.map(rows_of(1), model="own", quiet=True)
        return row["result"], len(await scheduler.batches())


async def test_an_instance_with_other_attributes_is_another_model():
    found = [await label_with(Labeller(label)) for label in "aab"]
    assert found == [("a", 1), ("a", 1), ("b", 2)]


async def test_an_edited_class_in_a_notebook_is_another_model(monkeypatch):
    monkeypatch.delattr("__main__.__file__", raising=False)
    found = [await label_with(from_notebook(suffix)("a")) for suffix in "112"]
    assert found == [("a1", 1), ("a1", 1), ("a2", 2)]


def test_a_schema_with_its_fields_in_another_order_is_asked_again(provider):
    provider.script = lambda _: chat('{"verdict": "yes", "reason": "because"}')
    for fields in (["verdict", "reason"], ["reason", "verdict"], ["reason", "verdict"]):
        schema = {"type": "object", "properties": {name: {"type": "string"} for name in fields}}
        wsaios.map(rows_of(1), model="chat", schema=schema, quiet=True)
    assert len(provider.requests) == 2


async def test_new_weights_in_the_same_folder_are_loaded_and_asked(tmp_path, monkeypatch):
    weights = tmp_path / "tuned" / "model.safetensors"
    weights.parent.mkdir()

    async def create(_backend, _index):
        return CustomModel("tuned", ModelConfig(), Labeller(weights.read_text()), 1)

    monkeypatch.setattr(TransformersBackend, "_kind", "generator")
    monkeypatch.setattr(TransformersBackend, "create", create)
    async with Scheduler("sqlite:///work.db") as scheduler:
        for text in ("first", "the second"):
            weights.write_text(text)
            (row,) = await scheduler.map(rows_of(1), model="hf:./tuned", quiet=True)
            assert row["result"] == text


@pytest.mark.usefixtures("provider")
def test_a_later_stage_is_asked_again_if_a_column_named_like_a_path_has_changed():
    schema = {"type": "object", "properties": {"label": {"type": "string"}}, "required": ["label"]}
    judge = {"then": "model/judge", "then_prompt": "{result.label}"}
    for label in "ab":
        (row,) = wsaios.map([{"prompt": "x", "result.label": label}], model="chat", schema=schema, quiet=True, **judge)
        assert row["result"] == label.upper()


async def test_a_resumed_batch_reuses_the_answers_that_arrived_while_it_was_stopped(provider):
    async with Scheduler("sqlite:///work.db") as scheduler:
        scheduler.add_model("chat", running=1)
        way = in_python(scheduler)
        stopped = await scheduler.submit_many(HANDLER, rows_of(10), reuse=True, token_budget=20, on_stop="pause")
        await until(way, stopped.id, lambda view: view.stopped)
        await finished(way, (await scheduler.submit_many(HANDLER, rows_of(11), reuse=True)).id)
        await scheduler.update_batch(stopped.id, token_budget=1000)
        await scheduler.resume(stopped.id)
        assert (await finished(way, stopped.id)).ended == {"succeeded": 10}
    assert len(provider.requests) == 11
