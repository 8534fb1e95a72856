"""What the routes for results and files give to each role."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from tests.unit.server.access.guards import Guarded
from wsaios.kernel.errors import Forbidden
from wsaios.kernel.ids import encode
from wsaios.server.rest.openai import files
from wsaios.server.rest.routes import tasks

LINE = b'{"response":{"body":{"object":"response","output":[],"instructions":"Ann"}}}\n'


@pytest.mark.parametrize(
    "awaited, state, later, result",
    [(b"1", "succeeded", [], b"1"), (None, "succeeded", [b"2"], b"2"), (None, "running", [], None)],
)
async def test_a_result_is_asked_for_only_if_the_wait_gave_none_and_there_is_one(
    monkeypatch, awaited, state, later, result
):
    monkeypatch.setattr(tasks, "wait_for", AsyncMock(return_value=awaited))
    monkeypatch.setattr(tasks, "task_of", lambda _, result: result)
    guard = SimpleNamespace(ask=AsyncMock(side_effect=[SimpleNamespace(state=state), *later]))
    assert await tasks.get_task(SimpleNamespace(guard=guard), encode(1)) == result


async def download(monkeypatch, role, purpose):
    async def read(_):
        yield LINE

    monkeypatch.setattr(files, "file_of", AsyncMock(return_value=SimpleNamespace(purpose=purpose, bytes=len(LINE))))
    gateway = SimpleNamespace(openai=SimpleNamespace(files=SimpleNamespace(read=read)))
    response = await files.openai_get_file_content(SimpleNamespace(guard=Guarded().guard(role), gateway=gateway), "id")
    return b"".join([chunk async for chunk in response.body_iterator]), response.headers.get("Content-Length")


async def test_a_submitter_downloads_a_whole_file_with_its_length(monkeypatch):
    assert await download(monkeypatch, "submitter", "batch") == (LINE, str(len(LINE)))


async def test_a_viewer_downloads_outputs_without_their_requests_and_no_upload(monkeypatch):
    assert await download(monkeypatch, "viewer", "batch_output") == (LINE.replace(b',"instructions":"Ann"', b""), None)
    with pytest.raises(Forbidden):
        await download(monkeypatch, "viewer", "batch")
