"""Which models count each request to their server as a call."""

from pathlib import Path

import pytest

from wsaios.bootstrap.lanes import lanes_of
from wsaios.bootstrap.log import StderrLog
from wsaios.bootstrap.settings import Settings
from wsaios.config.file import Config
from wsaios.config.sections.models import ModelConfig
from wsaios.registry.registry import Registry


@pytest.mark.parametrize("name, running, limited", [("embed", 2, True), ("embed", None, False), ("chat", 2, False)])
def test_running_limits_the_requests_only_of_an_embedding_model(name, running, limited):
    registry = Registry(Config(Path()), lanes_of(Settings()), StderrLog())
    registry.add_model(name, ModelConfig(running=running, batch_size=8))
    assert registry.specs[f"model/{name}"].limits_requests is limited
