"""A key goes into a request's header and nowhere else. One among the parameters is sent, but never shown."""

import pytest

import wsaios
from tests.acceptance.model_service import error
from wsaios import AsyncClient, Scheduler
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ids import decode
from wsaios.scheduler.api.requests import BatchDefinitionOf

KEY = "sk-given-4f9a1c7e2b6d8035"
ROWS = [{"prompt": "tea"}]


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_a_credential_among_the_parameters_is_sent_with_one_warning_and_is_not_shown(provider, capsys):
    options = {"model": "chat", "params": {"api_key": KEY, "seed": 1}, "quiet": True}
    assert wsaios.map(ROWS, dry_run=True, **options).first[0]["params"] == {"api_key": "<redacted>", "seed": 1}
    capsys.readouterr()
    provider.script = lambda request: error(400, f"unknown field in {request.body}")
    rows = wsaios.map(ROWS * 2, **options)
    said = capsys.readouterr().err
    assert (provider.requests[0].body["api_key"], said.count("OPENAI_API_KEY")) == (KEY, 1)
    assert "unknown field" in rows[0]["error"]
    assert KEY not in said + str(rows)


async def test_a_scheduler_shows_no_credential_and_refuses_its_placeholder():
    async with Scheduler("sqlite:///work.db") as scheduler, AsyncClient("sqlite:///work.db") as client:
        scheduler.add_model("chat")
        params, shown = {"access_token": KEY}, {"access_token": "<redacted>"}
        task = await scheduler.submit("model/chat", {"prompt": "tea", "params": params})
        batch = await scheduler.submit_many("model/chat", ROWS, params=params)
        assert [(await each.arguments())["params"] for each in (task, *batch)] == [shown, shown]
        assert (await client.asked(BatchDefinitionOf(decode(batch.id, "batch")))).params == shown
        with pytest.raises(InvalidInput, match="give its value"):
            await scheduler.submit_many("model/chat", ROWS, params=shown)
