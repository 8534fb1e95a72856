import pytest

from tests.acceptance.model_service import model_service
from wsaios import Scheduler
from wsaios.engines.invoke.warned import WARNED
from wsaios.sdk.agents import matching, transport


@pytest.fixture(autouse=True)
def first_in_process(monkeypatch):
    """Forget the warnings and keys of other tests."""
    WARNED.clear()
    monkeypatch.setattr(transport, "_key_hashes", {})


@pytest.fixture
def no_catch_up(monkeypatch):
    """Fail a changed tool call without the wait for parallel branches."""
    monkeypatch.setattr(matching, "CATCH_UP_S", 0.01)


@pytest.fixture
def service(monkeypatch):
    with model_service() as made:
        for variable, value in made.environment.items():
            monkeypatch.setenv(variable, value)
        yield made


@pytest.fixture
async def scheduler(tmp_path, service):
    """A scheduler whose model ``chat`` costs 0.009 a call."""
    async with Scheduler(f"sqlite:///{tmp_path}/work.db", grace_s=0) as made:
        made.add_model("chat", model="small", price={"input": 1000, "output": 1000})
        yield made


@pytest.fixture
def warnings(caplog):
    """Return a function that lists the warnings about tasks, apart from their failures."""
    return lambda: [
        record.getMessage()
        for record in caplog.records
        if record.name == "wsaios.tasks" and record.levelname == "WARNING" and "failed" not in record.getMessage()
    ]
