"""One provider and one service for the module's tests, and each way of submitting a batch to them."""

import pytest

from tests.acceptance.model_service import model_service
from tests.integration.front_ends.ways import CONFIG, WAYS
from tests.servers.wsaios_serve import Served


@pytest.fixture(scope="session")
def shared_provider():
    with model_service() as running:
        yield running


@pytest.fixture
def provider(shared_provider, monkeypatch):
    for name, value in {**shared_provider.environment, "no_proxy": "127.0.0.1"}.items():
        monkeypatch.setenv(name, value)
    shared_provider.reset()
    return shared_provider


@pytest.fixture(scope="session")
def server(tmp_path_factory, shared_provider):
    folder = tmp_path_factory.mktemp("front_ends")
    (folder / "wsaios.toml").write_text(CONFIG)
    with Served(folder, env={**shared_provider.environment, "no_proxy": "127.0.0.1"}) as running:
        yield running
    assert "Traceback" not in running.output, running.output


@pytest.fixture(params=WAYS)
async def way(request, provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "wsaios.toml").write_text(CONFIG)
    async with WAYS[request.param](request.getfixturevalue) as found:
        yield found
