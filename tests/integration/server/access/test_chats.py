"""Keys, tenants, roles and quotas apply to chats as they do to tasks."""

import pytest

from tests.integration.sdk.agents.helpers import approvals_of
from tests.integration.sdk.chats import shop
from tests.integration.sdk.chats.shop import PDF, say
from tests.integration.server.access.service import started
from wsaios.kernel.errors import Forbidden, QuotaExceeded, UnknownTask

URL = "sqlite:///work.db"
HANDLERS = {"obey": shop.obey}


@pytest.fixture
async def service():
    async with started(URL, handlers=HANDLERS) as running:
        yield running


async def test_a_key_reaches_only_the_chats_of_its_tenant(service):
    own = service.a.chat("obey", "T-1")
    await say(own, "Hi", files=[("a.pdf", PDF)])
    (turn,) = await own.turns()
    foreign = service.b.chat("obey", "T-1", tenant="a")

    for attempt in (foreign.turns, foreign.stop, foreign.delete):
        with pytest.raises(Forbidden):
            await attempt()
    with pytest.raises(Forbidden):
        await foreign.send("Hi")
    with pytest.raises(Forbidden):
        await foreign.read_file(turn, turn.files[0])
    with pytest.raises(UnknownTask):
        await service.b.chat("obey", "T-1").read_file(turn, turn.files[0])
    assert (await service.b.chats(), await service.b.chat("obey", "T-1").turns()) == ([], [])
    assert await service.root.chat("obey", "T-1", tenant="a").read_file(turn, turn.files[0]) == PDF


async def test_a_viewer_lists_chats_but_reads_no_message_reply_or_call(service):
    task = await service.a.chat("obey", "T-1").send("look_up PRIVATE")
    await task.result()
    viewer = service.user("a", "viewer")

    shown = [await viewer.chats(), await viewer.status(task.id), await viewer.task_steps(task.id)]
    assert "T-1" in str(shown[0])
    assert "PRIVATE" not in str(shown)
    with pytest.raises(Forbidden):
        await viewer.chat("obey", "T-1").turns()
    with pytest.raises(Forbidden):
        await viewer.result(task.id)
    assert [piece async for piece in viewer.stream(task.id) if piece.text] == []


async def test_the_audit_log_has_both_values_of_an_edited_approval(service):
    task = await service.a.chat("obey", "T-1").send("refund 400")
    (wait,) = await approvals_of(task)
    await task.signal(wait.name, {"approved": True, "arguments": {"amount": 40}})
    await task.result()

    (entry,) = await service.root.guard.audit_log()
    assert entry.target.endswith("edited amount: 400 -> 40")


async def test_messages_count_as_stored_bytes_until_their_chat_is_deleted():
    config = "[access.quotas.a]\nstored_bytes = 5000"
    async with started(URL, config, handlers=HANDLERS) as service:
        await say(service.a.chat("obey", "T-1"), "x" * 3000)
    async with started(URL, config, handlers=HANDLERS) as service:
        chat = service.a.chat("obey", "T-1")
        with pytest.raises(QuotaExceeded, match="stored_bytes"):
            await chat.send("y" * 3000)
        await chat.delete()
        assert await say(chat, "y" * 3000) == "Done"
