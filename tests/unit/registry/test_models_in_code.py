"""A model that is declared in code is shown as a table that declares the same one."""

import gc
import tomllib

from wsaios import Scheduler
from wsaios.config.file import read_config
from wsaios.registry.models_in_code import table_of
from wsaios.sdk.embedded.scheduler import view_of


def test_the_table_declares_the_same_model(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    scheduler = Scheduler("sqlite:///:memory:")
    scheduler.add_model(
        "shown.1",
        system='Say "hi"\n中',
        params={"stop": ["\n"], "logit_bias": {"a b": 1.5}},
        price={"input": 1, "output": 2},
        endpoints=[{"base_url": "http://127.0.0.1:1/v1", "weight": 2}],
        cache=True,
    )
    (tmp_path / "wsaios.toml").write_text(table_of("shown.1"), encoding="utf-8")
    assert read_config(None, tmp_path).models["shown.1"] == view_of(scheduler).registry.models.served["shown.1"].config
    assert "timeout_s" not in table_of("shown.1")
    assert "#" not in table_of("shown.1")


def test_the_table_has_no_secret_and_is_gone_with_its_scheduler():
    scheduler = Scheduler("sqlite:///:memory:")
    scheduler.add_model("hidden", base_url="http://127.0.0.1:1/v1?key=s3cret", api_key_function=lambda: "key")
    table = table_of("hidden")
    assert "s3cret" not in table
    assert "api_key_command" in table
    assert list(tomllib.loads(table)["models"]) == ["hidden"]
    del scheduler
    gc.collect()
    assert table_of("hidden") is None
