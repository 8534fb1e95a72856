"""The objects of a gateway's concurrent calls don't trigger garbage collections."""

import gc

from tests.acceptance.model_service import model_service
from wsaios import Scheduler
from wsaios.server.app import Server


async def test_a_server_collects_less_often_if_its_models_take_many_calls(monkeypatch, tmp_path):
    monkeypatch.setenv("WSAIOS_API_KEY", "the-admin-key-of-the-tests-0123456789")
    monkeypatch.chdir(tmp_path)
    before = gc.get_threshold()
    with model_service() as provider:
        (tmp_path / "wsaios.toml").write_text(f'[models.chat]\nbase_url = "{provider.url}"\nrunning = 500\n')
        async with Server(Scheduler("sqlite:///:memory:")).lifespan():
            assert gc.get_threshold()[0] >= 150_000
    assert gc.get_threshold() == before
