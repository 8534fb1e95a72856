import pytest

from tests.integration.server.openai_api.responses_provider import Provider
from tests.integration.server.openai_api.responses_requests import ENV


@pytest.fixture(scope="package")
def _provider():
    with Provider() as running:
        yield running


@pytest.fixture(autouse=True)
def provider(_provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name, value in {**ENV, "MODEL_URL": _provider.url}.items():
        monkeypatch.setenv(name, value)
    _provider.requests.clear()
    return _provider
