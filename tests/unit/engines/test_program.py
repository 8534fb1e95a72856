"""A program runs although the event loop cannot start one, as in a notebook on Windows."""

import asyncio
import threading

import pytest

from tests.polling import eventually
from wsaios.engines.program import Finished, run_program
from wsaios.system import processes


@pytest.fixture(autouse=True)
async def _loop_without_subprocesses(monkeypatch):
    async def refuse(*_arguments, **_options):
        raise NotImplementedError

    monkeypatch.setattr(asyncio.get_running_loop(), "subprocess_exec", refuse)
    yield
    for thread in threading.enumerate():
        if thread.name.startswith("wsaios-program"):
            thread.join()


async def test_input_output_and_the_exit_code_pass_through():
    finished = await run_program(["sh", "-c", 'cat; printf "$WORD" >&2; exit 3'], stdin=b"in", env={"WORD": "said"})
    assert finished == Finished(3, "in", "said", truncated=False)


async def test_a_missing_program_is_reported(tmp_path):
    with pytest.raises(FileNotFoundError):
        await run_program([str(tmp_path / "missing")])


async def test_a_cancellation_kills_the_program(tmp_path):
    running = asyncio.create_task(run_program(["sh", "-c", "echo $$ > new; mv new pid; exec sleep 600"], cwd=tmp_path))
    await eventually((tmp_path / "pid").exists)
    running.cancel()
    with pytest.raises(asyncio.CancelledError):
        await running
    await eventually(lambda: not processes.started(int((tmp_path / "pid").read_text())))
