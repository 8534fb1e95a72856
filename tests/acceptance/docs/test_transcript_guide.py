"""The agent of "Find out what an agent did", on a model that mistakes cents for euros, and that of the README."""

import json
import re
import runpy
import sys

import pytest

from tests.acceptance.agents.guide_app import follow_script, working, write_files
from tests.acceptance.docs.documents import DOCS, ENGLISH, blocks
from tests.acceptance.docs.environments import environment
from tests.acceptance.docs.following import commands, matches
from tests.acceptance.model_service import Reply, model_service
from tests.forking import forked
from tests.polling import TIMEOUT_S, until
from wsaios import Client

pytestmark = pytest.mark.slow

GUIDE = blocks(DOCS / "how-to" / "find-out-what-an-agent-did.md")
CALLS = [("look_up", {"order": "A17"}), ("refund", {"order": "A17", "amount": 4200})]


def respond(request):
    turn = sum(item.get("type") == "function_call" for item in request.body["input"])
    name, arguments = CALLS[turn]
    item = {"type": "function_call", "call_id": f"call_{turn}", "name": name, "arguments": json.dumps(arguments)}
    usage = {"input_tokens": 110 + 40 * turn, "output_tokens": 20, "total_tokens": 130 + 40 * turn}
    output = [{"id": f"item_{turn}", "status": "completed", **item}]
    return Reply(
        200, {"id": f"resp_{turn}", "object": "response", "status": "completed", "output": output, "usage": usage}
    )


def without_durations(text):
    return re.sub(r"  [\d.]+ m?s\b", "", text)


def test_the_guides_agent_has_the_transcript_that_it_shows(tmp_path):
    def run(*arguments):
        done = forked.run([sys.executable, *arguments], cwd=tmp_path, env=environment(), capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout

    write_files(tmp_path)
    for block in GUIDE:
        if block.file:
            (tmp_path / block.file).write_text(block.text)
    with model_service() as service, working("shop", tmp_path, service), Client(f"{tmp_path}/wsaios.db") as client:
        service.script = respond
        task = client.submit("support", {"ticket_id": "T-1042", "message": "Please refund order A17"})
        until(task.transcript, lambda entries: entries and entries[-1].event)
        assert runpy.run_path(tmp_path / "audit.py")["tool_calls"](client, task.id) == CALLS
    [(_, shown)] = commands(next(block.text for block in GUIDE if block.language == "console"))
    printed = run("-m", "wsaios", "task", "transcript", task.id)
    assert matches(without_durations(shown), without_durations(printed)), printed
    assert run("-m", "wsaios", "task", "list", "--argument", "ticket_id=T-1042", "--ids").split() == [task.id]


def test_the_readmes_agent_waits_for_approval_and_has_a_transcript(tmp_path):
    [example] = [block for block in blocks(ENGLISH) if block.file == "support.py"]
    (tmp_path / example.file).write_text(example.text)
    with model_service() as service, working("support", tmp_path, service), Client(f"{tmp_path}/wsaios.db") as client:
        service.script = follow_script
        task = client.submit("support", {"ticket_id": "T-1", "message": "Please refund order A17"})
        asked, approval = until(task.transcript, lambda entries: entries and entries[-1].event)
        task.signal(approval.event, True)
        assert task.result(timeout_s=TIMEOUT_S) == "refunded 40 for A17"
    assert asked.input == [{"role": "user", "parts": [{"type": "text", "content": "Please refund order A17"}]}]
    assert len(service.requests) == 2
