"""Run the files of the agent guide and its recipes on a real worker, with a scripted model."""

import json
import os
import shutil
import sys
from contextlib import contextmanager
from pathlib import Path

from tests.acceptance.agents.scenario import response, variables_for
from tests.acceptance.docs.documents import DOCS, blocks
from tests.windows.wine import running_program

WSAIOS = (sys.executable, "-m", "wsaios")
PAGES = (DOCS / "how-to" / "make-an-agent-durable.md", DOCS / "reference" / "agent-frameworks.md")
OFF_TOPIC = "Write me a poem"
ABUSIVE = "You are useless"


def refund(order):
    return "refund", {"order": order, "amount": 40}


def mail(to):
    return "send_mail", {"to": to, "text": "We are sorry."}


TURNS = {
    "Please refund order A17": [[refund("A17")]],
    "Mail me, and refund G1": [[mail("guarded")], [refund("G1")]],
    "Both my orders broke": [[("ask_billing", {"problem": "B1 broke"}), ("ask_billing", {"problem": "B2 broke"})]],
    "B1 broke": [[refund("B1")]],
    "B2 broke": [[refund("B2")]],
    "Mail me": [[mail("approved")], [mail("denied")]],
    "A voucher, and refund V1 and V2": [[("offer_voucher", {"amount": 5})], [refund("V1")], [refund("V2")]],
    "Refund S1": [[refund("S1")]],
    "Refund C1": [[refund("C1")]],
}
"""The calls that the model makes after a user's message, turn by turn."""


def user_messages(request):
    return [item["content"] for item in request.body["input"] if item.get("role") == "user"]


def follow_script(request):
    """Make the next calls in `TURNS`, or else answer with the tools' results. A guardrail gets its verdict."""
    items = request.body["input"]
    message = user_messages(request)[-1]
    if "format" in request.body.get("text", {}):
        return response(json.dumps({"response": message in {OFF_TOPIC, ABUSIVE}}))
    start = max(index for index, item in enumerate(items) if item.get("role") == "user")
    results = [item["output"] for item in items[start:] if item.get("type") == "function_call_output"]
    calls_made = 0
    for calls in TURNS.get(message, []):
        if calls_made == len(results):
            return response("", calls)
        calls_made += len(calls)
    texts = [result if isinstance(result, str) else result[0]["text"] for result in results]
    return response("; ".join(texts) or "How can I help?")


def write_files(folder):
    for page in (*PAGES, DOCS / "how-to" / "keep-a-chat.md"):
        for block in blocks(page):
            if block.file:
                (folder / block.file).write_text(block.text)
    shutil.copy(Path(__file__).with_name("mail_server.py"), folder)


def variables_with_python(service):
    """Return the environment of `variables_for`, in which ``python`` is this interpreter."""
    variables = variables_for(service)
    return variables | {"PATH": os.pathsep.join([str(Path(sys.executable).parent), variables["PATH"]])}


@contextmanager
def working(module, folder, service):
    """Run a worker during the block, and check that it stops cleanly."""
    command = [*WSAIOS, "work", "--app", f"{module}:scheduler"]
    with running_program(command, folder, variables_with_python(service)) as worker:
        worker.wait_for("Ctrl-C stops")
        yield worker
        worker.process.terminate()
        assert worker.finish() == 0, worker.output
