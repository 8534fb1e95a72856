import os
import subprocess
import sys
from pathlib import Path

import pytest

from wsaios.config.sections.models import ModelConfig
from wsaios.inference.minilm_model import BuiltInBackend
from wsaios.inference.models import resolve
from wsaios.inference.weights import CLASSIFIER, MINILM, MULTILINGUAL, MULTILINGUAL_CLASSIFIER, minilm_folder
from wsaios.kernel.errors import ModelUnavailable, UnknownModel


def test_an_unknown_name_is_refused_with_the_names_there_are() -> None:
    with pytest.raises(UnknownModel, match=r"no model 'all-MiniLM'; known models: all-MiniLM-L6-v2") as caught:
        resolve("all-MiniLM")
    assert set(caught.value.known) == {MINILM, MULTILINGUAL, CLASSIFIER, MULTILINGUAL_CLASSIFIER}


def test_the_message_says_so_if_there_are_no_models() -> None:
    assert "known models: none; declare it" in str(UnknownModel("chat", [], "declare it"))


def test_a_built_in_model_of_a_service_keeps_the_identity_that_its_stored_answers_have(tmp_path: Path) -> None:
    backend = BuiltInBackend(MINILM, ModelConfig(), tmp_path)
    stored = "93d55583ec4c572c8a2df2c035b9b600f72fdf9ceb65839be815cc8c7fde87f1"
    assert backend.local_identity(tmp_path) == [MINILM, stored, None]
    assert backend.revision() == ("source", [stored])


@pytest.mark.parametrize("library", ["numpy", "tokenizers", "safetensors", "threadpoolctl"])
def test_a_library_that_is_not_installed_is_named_with_the_commands_that_install_all(library: str) -> None:
    code = f"""
import sys
sys.modules[{library!r}] = None
from wsaios.inference.models import resolve
from wsaios.kernel.errors import MissingExtra
try:
    resolve({MINILM!r})
except MissingExtra as error:
    print(error)
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, timeout=60)
    assert done.stdout.startswith(f"{library}")
    assert "to add the extra [embeddings], run: pip install" in done.stdout
    assert "wsaios model pull all-MiniLM-L6-v2" in done.stdout


def test_a_folder_of_ones_own_counts_when_it_is_whole(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("WSAIOS_MODELS", str(tmp_path))
    (tmp_path / MINILM).mkdir()
    for name in ("config.json", "tokenizer.json", "model.safetensors"):
        with pytest.raises(ModelUnavailable, match=f"{name} is not in .*; run: wsaios model pull {MINILM}"):
            minilm_folder()
        (tmp_path / MINILM / name).touch()
    assert minilm_folder() == minilm_folder(pull=True) == tmp_path / MINILM


@pytest.mark.parametrize("name, advice", [(MINILM, "set WSAIOS_MODELS=FOLDER"), ("other", f"known models: {MINILM}")])
def test_a_pull_that_cannot_be_done_says_what_to_do(tmp_path: Path, name: str, advice: str) -> None:
    offline = {**os.environ, "HF_HUB_OFFLINE": "1", "HF_HUB_CACHE": str(tmp_path), "WSAIOS_MODELS": ""}
    command = [sys.executable, "-m", "wsaios", "model", "pull", name]
    done = subprocess.run(command, env=offline, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 2
    assert advice in done.stderr


def test_a_library_that_fails_on_import_is_reported_with_its_error(tmp_path: Path) -> None:
    (tmp_path / "tokenizers.py").write_text("raise RuntimeError('built for another machine')")
    (tmp_path / "in.csv").write_text("text\nhello\n")
    command = [sys.executable, "-m", "wsaios", "batch", "run", "in.csv", "--model", MINILM, "--out", "r.jsonl"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False, timeout=60)
    assert done.returncode == 2
    assert "cannot be imported (RuntimeError: built for another machine)" in done.stderr
