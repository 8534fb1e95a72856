import pytest

from tests.integration.sdk.app_workers.helpers import Site


@pytest.fixture
def site(url, tmp_path):
    with Site(tmp_path, url) as made:
        yield made


@pytest.fixture
def sqlite_site(tmp_path):
    with Site(tmp_path, f"sqlite:///{tmp_path}/work.db") as made:
        yield made
