import pytest

from tests.integration.application import handlers
from tests.integration.handler_features.sites import started


@pytest.fixture(scope="module")
def scheduler():
    with started(handlers.scheduler) as running:
        yield running
