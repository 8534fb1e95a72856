import pytest

from tests.integration.sdk.agents.conftest import first_in_process, service  # noqa: F401  # fixtures
from tests.integration.sdk.chats import shop
from wsaios import Scheduler


@pytest.fixture(autouse=True)
def empty_shop():
    shop.reset()
    yield
    shop.may_finish.set()


@pytest.fixture
async def scheduler(tmp_path, service):  # noqa: F811  # the fixture
    async with Scheduler(f"sqlite:///{tmp_path}/work.db", grace_s=0) as made:
        made.add_model("chat", model="small")
        made.add_handler("obey", shop.obey)
        yield made


@pytest.fixture
async def on_each_database(url):
    async with Scheduler(url, grace_s=0) as made:
        made.add_handler("obey", shop.obey)
        yield made
