"""The model of docs/tutorials/support-chat.md, on the Responses API."""

import json

from tests.acceptance.agents.scenario import response
from tests.acceptance.model_service import Reply, events


def _start(text, whole):
    created = {"type": "response.created", "response": whole | {"status": "in_progress", "output": []}}
    place = {"item_id": whole["output"][0]["id"], "output_index": 0, "content_index": 0}
    return [created, *([{"type": "response.output_text.delta", **place, "delta": text}] if text else [])]


def streamed(text, calls=()):
    whole = response(text, calls).body
    return events(*_start(text, whole), {"type": "response.completed", "response": whole})


def unfinished(text, released):
    """Return an answer that stalls after this text, until `released` is set."""

    def pieces():
        yield events(*_start(text, response(text).body)).body
        released.wait()

    return Reply(200, pieces(), {"content-type": "text/event-stream"})


def answer(request):
    """Call the tool that the last message asks for, and then report its result."""
    last = request.body["input"][-1]
    if last.get("type") == "function_call_output":
        return streamed(f"I have {last['output']}.")
    if "refund" in json.dumps(last):
        return streamed("", [("refund", {"order": "A17", "amount": 400})])
    if "cancel" in json.dumps(last):
        return streamed("", [("cancel_order", {"order": "A17"})])
    return streamed("Lamps give light.")
