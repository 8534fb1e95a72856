"""One served scheduler for each module, and a tenant for each test."""

import pytest

from tests.integration.server.chats.helpers import APP
from tests.integration.server.service.helpers import unique
from tests.servers.output import has_crash
from tests.servers.wsaios_serve import Served


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    with Served(tmp_path_factory.mktemp("served"), *APP) as server:
        yield server
    assert not has_crash(server.output), server.output


@pytest.fixture
def tenant():
    return unique()


@pytest.fixture
def http(served, tenant):
    return served.client(served.new_key(tenant, "operator"))
