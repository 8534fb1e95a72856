"""A model that cannot load stops a command once, with the cause, and the same command works after the repair."""

import shutil

import numpy as np
import pytest
from safetensors.numpy import load_file, save_file

from tests.integration.weights import required_weights

MODEL = "all-MiniLM-L6-v2"
POINTER = "version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 90868376\n"
BATCH = ("batch", "run", "in.csv", "--map", "text=text", "--out", "r.jsonl")
WORKFLOW = f"""\
name: embed
steps:
  - {{id: first, handler: "gate:text", max_attempts: 1}}
  - {{id: embed, model: {MODEL}, args: {{text: "${{steps.first.result}}"}}, depends_on: [first]}}
output: ${{size(steps.embed.result)}}
"""
GATE = """
import os

def text():
    if os.path.exists("closed"):
        raise ValueError("closed")
    return "hello"
"""


class Model:
    """The model in a folder of the test's own, with links to the real files."""

    def __init__(self, folder):
        self.folder = folder
        self.path = folder.path / "models" / MODEL
        self.repair()

    def repair(self):
        shutil.rmtree(self.path, ignore_errors=True)
        self.path.mkdir(parents=True)
        for name in ("config.json", "tokenizer.json", "model.safetensors"):
            (self.path / name).symlink_to(required_weights() / name)

    def replace(self, name, content):
        (self.path / name).unlink()
        (self.path / name).write_text(content)

    def run(self, *arguments):
        return self.folder.run(*arguments, WSAIOS_MODELS=str(self.path.parent), HF_HUB_OFFLINE="1")


@pytest.fixture
def model(folder):
    folder.texts("in.csv", 3)
    folder.write("embed.yaml", WORKFLOW)
    folder.write("gate.py", GATE)
    return Model(folder)


def assert_stopped_once(done, cause):
    assert done.status == 2, done.err
    (line,) = done.err.splitlines()
    assert line.startswith(f"wsaios: model {MODEL}: ")
    assert cause in line


@pytest.mark.slow
@pytest.mark.parametrize("options", [("--model", MODEL), ("--handler", "work:shout", "--then", f"model/{MODEL}")])
def test_a_batch_stops_before_any_row_and_runs_after_the_repair(folder, model, options):
    model.replace("model.safetensors", POINTER)
    assert_stopped_once(model.run(*BATCH, *options), "model.safetensors is only a Git LFS pointer")
    assert not {"wsaios.db", "r.jsonl", "r.errors.jsonl"} & folder.names()
    model.repair()
    assert model.run(*BATCH, *options).status == 0
    assert [len(line["result"]) for line in folder.lines("r.jsonl")] == [384] * 3


@pytest.mark.slow
def test_a_new_workflow_run_is_refused_and_runs_after_the_repair(model):
    model.replace("tokenizer.json", "{}")
    assert_stopped_once(model.run("workflow", "run", "embed.yaml"), "tokenizer.json")
    assert model.run("workflow", "list", "--json").json == []
    model.repair()
    assert model.run("workflow", "run", "embed.yaml", "--json").json["result"] == 384


@pytest.mark.slow
def test_an_unfinished_workflow_run_stops_and_continues_after_the_repair(model):
    run = model.run("workflow", "run", "embed.yaml", "--detach", "--json").json["run"]["id"]
    model.replace("config.json", "{}")
    for target in ("embed.yaml", run):
        assert_stopped_once(model.run("workflow", "run", target), "config.json")
    model.repair()
    done = model.run("workflow", "run", "embed.yaml", "--json").json
    assert (done["run"]["id"], done["result"]) == (run, 384)


@pytest.mark.slow
def test_a_retry_of_a_workflow_run_stops_and_works_after_the_repair(folder, model):
    closed = folder.write("closed", "")
    run = model.run("workflow", "run", "embed.yaml", "--json").json["run"]["id"]
    closed.unlink()
    model.replace("model.safetensors", "cut off")
    assert_stopped_once(model.run("workflow", "retry", run), "model.safetensors (SafetensorError")
    model.repair()
    assert model.run("workflow", "retry", run, "--json").json["result"] == 384


def test_pull_does_not_accept_a_git_lfs_pointer(model):
    model.replace("model.safetensors", POINTER)
    assert_stopped_once(model.run("model", "pull", MODEL), "git lfs pull")


@pytest.mark.slow
def test_doctor_runs_an_installed_model(model):
    done = model.run("doctor")
    assert done.status == 0, done.out
    assert f"{MODEL} works" in done.out


@pytest.mark.slow
def test_doctor_reports_weights_that_load_but_give_no_vector(model):
    tensors = load_file(model.path / "model.safetensors")
    tensors["embeddings.LayerNorm.bias"] = np.full(384, np.nan, np.float32)
    (model.path / "model.safetensors").unlink()
    save_file(tensors, model.path / "model.safetensors")
    done = model.run("doctor", "--json")
    assert (done.status, done.json["models"]) == (1, {MODEL: "fails"})
    (problem,) = done.json["wrong"]
    assert "do not produce a unit vector" in problem["what"]
    assert f"wsaios model pull {MODEL}" in problem["remedy"]


@pytest.mark.slow
def test_doctor_accepts_a_model_that_is_not_downloaded(folder):
    done = folder.run("doctor", "--json", WSAIOS_MODELS="nowhere")
    assert (done.status, done.json["models"]) == (0, {})
    assert f"wsaios model pull {MODEL}" in folder.run("doctor", WSAIOS_MODELS="nowhere").out


def test_doctor_reports_weights_that_give_the_wrong_vector(model):
    tensors = load_file(model.path / "model.safetensors")
    tensors["encoder.layer.2.output.dense.weight"] *= 0
    (model.path / "model.safetensors").unlink()
    save_file(tensors, model.path / "model.safetensors")
    done = model.run("doctor", "--json")
    assert (done.status, done.json["models"]) == (1, {MODEL: "fails"})
    assert "differs from the published model's" in done.json["wrong"][0]["what"]
