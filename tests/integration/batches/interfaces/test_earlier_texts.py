"""What is paid for after a new release reads the same documents differently."""

import asyncio
import threading

import pytest

import wsaios
from tests.acceptance.model_service import chat
from tests.integration.batches.interfaces.folders import write
from tests.integration.batches.interfaces.stored_texts import TAB, as_release, ask, letter
from tests.integration.batches.interfaces.ways import CONFIG, RUNNING
from wsaios.batches.hosts.driver import BatchDriver


@pytest.fixture(autouse=True)
def folder(provider, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write({"wsaios.toml": CONFIG.replace(f"running = {RUNNING}", "running = 1")})
    write({"in/a.docx": letter("old"), "in/b.txt": "bilberry", "in/c.html": TAB})


@pytest.mark.parametrize("cap", [{"max_cost": 0.01}, {"token_budget": 5}])
def test_a_batch_at_its_cap_does_not_spend_it_again(provider, capfd, cap):
    with as_release("0.6.0"), pytest.raises(wsaios.BatchStopped):
        ask(**cap)
    provider.reset()
    with pytest.raises(wsaios.BatchStopped):
        ask(**cap)
    assert provider.prompts == []
    assert "40 WATTS" in ask(max_cost=1, reread=True)[2]["result"]
    assert "does not count against" in capfd.readouterr().err


async def test_a_batch_that_a_scheduler_is_running_gets_no_second_one(provider):
    asked = threading.Event()
    released = threading.Event()

    def held(_):
        asked.set()
        released.wait(60)
        return chat("done")

    provider.script = held
    async with wsaios.Scheduler("sqlite:///work.db") as scheduler:

        def start():
            return asyncio.create_task(scheduler.map("in", model="chat", prompt="{text}", quiet=True))

        with as_release("0.6.0"):
            first = start()
            await asyncio.to_thread(asked.wait, 60)
        with pytest.MonkeyPatch.context() as patch:
            announce = BatchDriver.announce
            patch.setattr(BatchDriver, "announce", lambda *arguments: released.set() or announce(*arguments))
            await asyncio.gather(first, start())
    assert sorted(provider.prompts) == ["Lamp", "bilberry", "old"]
