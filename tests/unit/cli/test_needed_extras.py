"""A command that lacks several extras names them all in one error."""

import subprocess
import sys

import pytest

from wsaios.cli.needed_extras import Needs, naming_missing_extras
from wsaios.kernel.errors import MissingExtra

ABSENT = ("asyncpg", "cel", "fastapi", "grpc", "jsonschema_rs", "paho", "pyarrow", "pypdf", "tokenizers", "watchfiles")
WITHOUT_EXTRAS = f"import sys; sys.modules.update(dict.fromkeys({ABSENT})); from wsaios.cli import main; main()"
EXTRACT = "--prompt {text} --field total --out out.parquet"


@pytest.mark.slow
@pytest.mark.parametrize(
    "command, extras, libraries",
    [
        (
            f"batch run invoices -m openai:small {EXTRACT}",
            "documents,parquet,schema",
            ["pypdf", "pyarrow", "jsonschema"],
        ),
        (f"compare invoices -m openai:small -m openai:large {EXTRACT}", "documents,parquet,schema", ["pypdf"]),
        ("workflow run flow.yaml --input-file rows=invoices", "documents,embeddings,workflows", ["PyYAML"]),
        ("serve --port 0 --grpc-port 0 --config mqtt.toml", "grpc,mqtt,server", ["fastapi", "grpcio", "paho"]),
        ("work --reload --ledger postgresql://127.0.0.1/none", "postgres,reload", ["asyncpg"]),
    ],
)
def test_one_error_names_every_missing_extra(tmp_path, command, extras, libraries):
    (tmp_path / "invoices").mkdir()
    (tmp_path / "invoices" / "first.pdf").write_bytes(b"%PDF-1.7")
    (tmp_path / "flow.yaml").write_text("name: flow\nsteps: [{id: embed, model: all-MiniLM-L6-v2}]\n")
    (tmp_path / "mqtt.toml").write_text("[mqtt]\n")
    words = [sys.executable, "-c", WITHOUT_EXTRAS, *command.split()]
    done = subprocess.run(words, cwd=tmp_path, capture_output=True, text=True, check=False, timeout=100)
    assert done.returncode == 2, done.stderr
    assert f"[{extras}]" in done.stderr
    installed = done.stderr.partition("pip install")[2].lower()
    assert all(library.lower() in installed for library in libraries)


@pytest.mark.parametrize("out, named", [("out.parquet", r"\[parquet,schema\]"), ("out.csv", r"the extra \[schema\]")])
def test_only_extras_that_are_both_needed_and_missing_are_named(monkeypatch, out, named):
    monkeypatch.setitem(sys.modules, "pyarrow", None)
    needs = Needs(ledger=None, flags={"workflows": True}, inputs=["no such folder", None], out=out)
    with pytest.raises(MissingExtra, match=named), naming_missing_extras(needs):
        raise MissingExtra("jsonschema-rs", "schema")
