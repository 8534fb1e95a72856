"""These tests run on Linux, and start Windows programs under Wine. Only `make test-windows` collects them."""

import os

import pytest

from tests.servers.batch_apis import OpenAiBatchService, batch_service
from tests.windows.wine import FOLDER_VARIABLE, Windows

collect_ignore_glob = [] if FOLDER_VARIABLE in os.environ else ["*"]


@pytest.fixture(scope="session")
def _wine_running(tmp_path_factory):
    """Keep one program running. Otherwise each would have to start Wine's services, or meet them as they end."""
    with Windows(tmp_path_factory.mktemp("wine"), {}).started("python", "-c", "print('ready'); input()") as program:
        program.wait_for("ready")
        yield


@pytest.fixture
def service():
    with batch_service(OpenAiBatchService) as running:
        yield running


@pytest.fixture
def windows(_wine_running, tmp_path, service):
    """A folder whose name has a space, and characters that the code page lacks."""
    (folder := tmp_path / "我的 文件").mkdir()
    return Windows(folder, service.environment)
