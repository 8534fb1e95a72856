"""``wsaios model list``."""

import json

from typer.testing import CliRunner

from wsaios.cli.root import app

CONFIG = """
[models.chat]
base_url = "https://api.openai.com/v1"
model = "gpt-4o-mini"

[models.own]
base_url = "http://127.0.0.1:8000/v1?key=secret"
price = {input = 1, output = 2, currency = "USD"}

[models.small]
backend = "transformers"
"""


def test_models_are_listed_with_their_servers_and_prices_and_without_secrets(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "wsaios.toml").write_text(CONFIG)
    found = {each["name"]: each for each in json.loads(CliRunner().invoke(app, ["model", "list", "--json"]).stdout)}
    built_in = ["all-MiniLM-L6-v2", "multilingual-MiniLM", "MiniLM-classifier", "multilingual-MiniLM-classifier"]
    assert list(found) == ["chat", "own", "small", *built_in]
    assert "genai-prices" in found["chat"]["price"]
    assert found["own"]["price"].startswith("1 in, 2 out")
    assert found["small"] == {
        "name": "small",
        "backend": "transformers",
        "runs_on": "this machine",
        "price": None,
        "placements": [],
    }
    text = CliRunner().invoke(app, ["model", "list"]).stdout
    assert "http://127.0.0.1:8000/v1" in text
    assert "secret" not in text
