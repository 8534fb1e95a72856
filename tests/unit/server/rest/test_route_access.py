"""What the routes for results, text and files give to each role, and which tenant an event is sent to."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from tests.unit.server.access.guards import Guarded
from wsaios.kernel.errors import Forbidden
from wsaios.kernel.ids import encode
from wsaios.kernel.tasks.live_text import TextCursor, TextPage, TextPiece
from wsaios.server.rest import event_stream
from wsaios.server.rest.openai import files
from wsaios.server.rest.routes import tasks, triggers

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


@pytest.mark.parametrize("is_viewer", [True, False])
@pytest.mark.parametrize("parent", [None, encode(2)])
async def test_a_viewers_stream_has_no_text_of_a_subtask(is_viewer, parent):
    async def pages(task):
        yield TextPage(TextCursor(task), [TextPiece("", "private")], "succeeded")

    status = AsyncMock(return_value=SimpleNamespace(id=encode(1), parent=parent, chat=None, batch=None))
    guard = SimpleNamespace(is_viewer=is_viewer, ask=status, status=status)
    call = SimpleNamespace(guard=guard, gateway=SimpleNamespace(texts=SimpleNamespace(pages=pages)))
    response = await event_stream.follow_text(call, 1)
    (events,) = [events async for events in response._rest]  # noqa: SLF001  # without a server
    assert (b"private" in events) == (not is_viewer or parent is None)
    assert b"event: end" in events


@pytest.mark.parametrize("tenant, recipient", [("acme", "acme"), (None, "")])
async def test_an_event_is_sent_to_the_tenant_that_its_body_names(monkeypatch, tenant, recipient):
    monkeypatch.setattr(triggers, "token_of", lambda *_: "")
    guard = SimpleNamespace(ask=AsyncMock(return_value=1))
    await triggers.emit_event(SimpleNamespace(guard=guard), triggers.NewEvent(name="paid", tenant=tenant))
    assert guard.ask.await_args.args[0].tenant == recipient
