"""``kill -9`` after each commit of two turns and a regenerate loses no message, and hides or repeats no effect."""

import os
import signal
import sys
from itertools import count
from pathlib import Path

import pytest

from tests.acceptance.chats import program
from tests.forking import forked
from tests.integration.sdk.chats.shop import lines_of
from tests.polling import TIMEOUT_S
from wsaios import AsyncClient
from wsaios.kernel.chats.history import UNFINISHED

pytestmark = pytest.mark.slow
ROOT = Path(__file__).parents[3]
STRIDE = 6


def is_killed_after(commit, url):
    variables = os.environ | {"PYTHONPATH": str(ROOT), "WSAIOS_FAILPOINT": f"ledger.after_commit@{commit}"}
    command = [sys.executable, "-m", program.__name__, url]
    done = forked.run(command, env=variables, capture_output=True, text=True, timeout=TIMEOUT_S)
    assert done.returncode in {0, -signal.SIGKILL}, done.stderr
    return done.returncode != 0


def logged(verb):
    lines = program.JOURNAL.read_text().splitlines() if program.JOURNAL.exists() else []
    return [line.partition(" ")[2] for line in lines if line.startswith(verb)]


async def check_recovery(url):
    async with AsyncClient(url) as client:
        chat = client.chat("support", "T-1")
        turns = [turn for latest in await chat.turns() for turn in (*latest.replaced, latest)]
        assert set(logged("sent")) <= {turn.text for turn in turns}
        states = {call.arguments["city"]: call.state for turn in turns for call in turn.calls if call.tool == "ship"}
        assert set(logged("shipped")) <= set(states)
        # Only a tool that was running at the kill may run again.
        unconfirmed = [city for city in logged("shipped") if states[city] == "begun"]

        await program.main(url)
        first, second = await chat.turns()
        assert await chat.read_file(first, first.files[0]) == program.LABEL[1]
    assert sorted(logged("shipped")) == sorted(["Berlin", "Paris", *unconfirmed])
    assert not logged("charged")
    (replaced,) = second.replaced
    assert (first.state, [call.result for call in replaced.calls]) == ("cancelled", ["parcel to Paris"])
    assert (first.parts[0].text, second.parts[1].text, second.calls) == ("One moment.", "One moment.", [])
    first_turn = [
        'call: ship {"city": "Berlin"}',
        "result: PARCEL TO BERLIN",
        "call: charge {}",
        "result: Not run: the turn ended before this call was approved and begun.",
        f"assistant: {UNFINISHED}",
    ]
    assert lines_of(replaced.reply) == [*first_turn, "user: Paris"]
    *earlier, _, call, result, _, message = lines_of(second.reply)
    assert earlier == first_turn
    assert (call, result, message) == ('call: ship {"city": "Paris"}', "result: PARCEL TO PARIS", "user: Paris")


@pytest.mark.sample(2)
@pytest.mark.parametrize("database", ["sqlite", "postgres"])
@pytest.mark.parametrize("first_commit", range(1, STRIDE + 1))
async def test_two_turns_and_a_regenerate_survive_a_kill_after_any_commit(
    first_commit, database, tmp_path, monkeypatch, request
):
    for commit in count(first_commit, STRIDE):
        folder = tmp_path / str(commit)
        folder.mkdir()
        monkeypatch.chdir(folder)
        url = f"sqlite:///{folder}/work.db" if database == "sqlite" else request.getfixturevalue("postgres").fresh()
        if not is_killed_after(commit, url):
            break
        await check_recovery(url)
    assert commit > first_commit + STRIDE
