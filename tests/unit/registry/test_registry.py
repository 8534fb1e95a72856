"""A registry validates and holds handlers and models without a scheduler."""

import pytest

from wsaios.bootstrap.lanes import lanes_of
from wsaios.bootstrap.log import StderrLog
from wsaios.bootstrap.settings import Settings
from wsaios.config.file import Config
from wsaios.config.sections.models import ModelConfig
from wsaios.kernel.errors import InvalidInput, UnknownHandler
from wsaios.registry.registry import Registry


@pytest.fixture
def registry(tmp_path):
    return Registry(Config(tmp_path), lanes_of(Settings()), StderrLog())


@pytest.mark.parametrize(
    "options, lane", [({"priority": "high"}, None), ({"implicit": True}, None), ({}, "absent"), ({}, "default")]
)
def test_a_refused_handler_changes_nothing(registry, options, lane):
    with pytest.raises(InvalidInput):
        registry.add_handler("double", lambda n: 2 * n, options, lane=lane)
    assert (list(registry.handlers), registry.specs, registry.schemas) == ([], {}, {})


def test_changes_of_a_models_limits_are_reported_until_it_is_detached(registry):
    reported = []
    registry.add_model("chat", ModelConfig())
    registry.connect(reported.append, None)
    limits = registry.models.served["chat"].limits
    limits.announce({"requests": 600})
    assert reported == [registry.specs["model/chat"]]
    assert "requests" in reported[0].limit.rates
    limits.detach()
    limits.announce({"requests": 60})
    assert len(reported) == 1


def test_a_model_that_only_a_workflow_named_stays_implicit_when_its_limits_change(registry):
    registry.require(["model/openai:chat"])
    registry.models.served["openai:chat"].limits.announce({"requests": 600})
    assert registry.specs["model/openai:chat"].implicit


def test_every_missing_handler_is_named_and_the_others_are_added(registry):
    with pytest.raises(UnknownHandler, match=r"absent, json:absent"):
        registry.require(["absent", "json:loads", "json:absent"])
    assert list(registry.specs) == ["json:loads"]


def test_nothing_is_imported_without_permission(registry):
    with pytest.raises(UnknownHandler):
        registry.require(["json:loads"], imports=False)
    assert not registry.specs
