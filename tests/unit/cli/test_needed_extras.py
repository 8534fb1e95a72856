"""A command that lacks several extras names them all in one error."""

import subprocess
import sys

import pytest

from wsaios.cli.common.needed_extras import Needs, naming_missing_extras
from wsaios.kernel.errors import MissingExtra

ABSENT = ("asyncpg", "cel", "fastapi", "grpc", "jsonschema_rs", "paho", "pyarrow", "pypdf", "tokenizers", "watchfiles")
ABSENT += ("celery", "genai_prices", "opentelemetry", "torch")
WITHOUT_EXTRAS = f"import sys; sys.modules.update(dict.fromkeys({ABSENT})); from wsaios.cli import main; main()"
EXTRACT = "--prompt {text} --field total --out out.parquet"
CONFIG = """
traces.endpoint = "http://127.0.0.1:4318"
models.local = { backend = "transformers", model = "./weights" }
models.priced = { price = { input = 1, output = 2 } }
lanes.remote = { engine = "celery", broker = "redis://127.0.0.1:1/0" }
"""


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
        (
            "batch run invoices -m openai:small --prompt {text} --max-cost 1 --out out.csv",
            "documents,prices",
            ["genai"],
        ),
        (
            f"batch run invoices -m local --config own.toml {EXTRACT}",
            "documents,parquet,schema,transformers",
            ["torch"],
        ),
        ("serve --port 0 --config own.toml", "celery,server,traces,transformers", ["opentelemetry", "torch"]),
        ("worker start --config own.toml --handler model/local", "celery,traces,transformers", ["celery"]),
    ],
)
def test_one_error_names_every_missing_extra(tmp_path, monkeypatch, command, extras, libraries):
    monkeypatch.delenv("OPENAI_BASE_URL", raising=False)
    (tmp_path / "invoices").mkdir()
    (tmp_path / "invoices" / "first.pdf").write_bytes(b"%PDF-1.7")
    (tmp_path / "flow.yaml").write_text("name: flow\nsteps: [{id: embed, model: all-MiniLM-L6-v2}]\n")
    (tmp_path / "mqtt.toml").write_text("[mqtt]\n")
    (tmp_path / "own.toml").write_text(CONFIG)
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


@pytest.mark.parametrize(
    "given, is_needed",
    [
        ({}, True),
        ({"max_cost": None}, False),
        ({"priced": ["openai:small"]}, False),
        ({"models": ["priced"]}, False),
        ({"models": ["local"]}, False),
        ({"base_url": "http://127.0.0.1:8000/v1"}, False),
        ({"ledger": "http://127.0.0.1:8420"}, False),
    ],
)
def test_published_prices_are_needed_only_to_cap_a_hosted_model_without_a_price(
    tmp_path, monkeypatch, given, is_needed
):
    monkeypatch.delenv("OPENAI_BASE_URL", raising=False)
    config = tmp_path / "own.toml"
    config.write_text(CONFIG)
    usual = {"ledger": None, "flags": {}, "config": str(config), "models": ["openai:small"], "max_cost": 1}
    assert ("prices" in Needs(**usual | given).extras()) == is_needed


def test_a_scheduler_needs_no_extra_for_a_model_on_its_workers(tmp_path):
    config = tmp_path / "own.toml"
    config.write_text(CONFIG.replace('engine = "celery"', 'engine = "celery", handlers = ["model/local"]'))
    assert set(Needs(role="scheduler", ledger=None, flags={}, config=str(config)).extras()) == {"celery", "traces"}


def test_the_download_of_the_built_in_model_follows_the_installation(monkeypatch):
    monkeypatch.setitem(sys.modules, "tokenizers", None)
    needs = Needs(ledger=None, flags={}, models=["all-MiniLM-L6-v2"])
    with pytest.raises(MissingExtra, match="and then: wsaios model pull"), naming_missing_extras(needs):
        raise MissingExtra("pyarrow", "parquet")
