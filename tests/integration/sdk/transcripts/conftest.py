import pytest

from tests.acceptance.model_service import model_service
from wsaios import Scheduler


@pytest.fixture
def service(monkeypatch):
    with model_service() as made:
        for variable, value in made.environment.items():
            monkeypatch.setenv(variable, value)
        yield made


@pytest.fixture
async def scheduler(tmp_path, service):
    """A scheduler that keeps requests, and whose model ``chat`` costs 0.009 a call."""
    async with Scheduler(f"sqlite:///{tmp_path}/work.db", grace_s=0, keep_requests=True) as made:
        made.add_model("chat", model="small", price={"input": 1000, "output": 1000})
        yield made
