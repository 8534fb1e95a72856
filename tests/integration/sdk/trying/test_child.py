"""How `try_chats` starts, follows and ends its child process."""

from pathlib import Path
from unittest.mock import Mock

import pytest

import wsaios
from tests.integration.sdk.chats.shop import say
from tests.polling import TIMEOUT_S
from wsaios.kernel.errors import InvalidInput, NotPossible
from wsaios.sdk.trying import function

pytestmark = pytest.mark.slow
APP = """
import os, pathlib, time, wsaios
scheduler = wsaios.Scheduler("work.db")

@scheduler.handler(max_attempts=1)
def reply(chat):
    {}
"""


@pytest.fixture
async def try_handler(tmp_path, monkeypatch):
    """Store one turn, and return a function that tries a handler. Only this process's `sys.path` leads to that."""
    monkeypatch.chdir(tmp_path)
    Path("code").mkdir()
    monkeypatch.syspath_prepend(tmp_path / "code")
    async with wsaios.Scheduler("work.db") as scheduler:
        scheduler.add_handler("reply", lambda chat: "Hi")
        await say(scheduler.chat("reply", "T-1"), "Hello")

    def run(body, **options):
        Path("code/changed.py").write_text(APP.format(body))
        return wsaios.try_chats("changed:scheduler", max_cost=1, quiet=True, **options)

    return run


def test_prints_go_to_stderr_and_a_failure_only_into_its_row(try_handler, capfd):
    (row,) = try_handler("print('Looking'); raise ValueError('no such order')").rows
    printed = capfd.readouterr()
    assert row.error == "ValueError: no such order"
    assert ("Looking" in printed.err, "no such order" in printed.err, printed.out) == (True, False, "")


def test_child_ends_in_the_middle_of_a_turn_once_its_parent_has_stopped(try_handler, monkeypatch):
    display = Mock()
    display.phase.side_effect = InterruptedError
    monkeypatch.setattr(function, "progress_for", lambda quiet: display)
    with pytest.raises(InterruptedError):
        try_handler(f"time.sleep({TIMEOUT_S}); pathlib.Path('went on').touch()")
    display.phase.assert_called_once_with("run", 1)
    assert not Path("went on").exists()


def test_childs_error_and_its_death_are_raised(try_handler):
    with pytest.raises(InvalidInput, match="no turn"):
        try_handler("pass", search="nowhere")
    with pytest.raises(NotPossible, match="status 3"):
        try_handler("os._exit(3)")
