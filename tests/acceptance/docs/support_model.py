"""The model of docs/tutorials/support-chat.md."""

import json

from tests.acceptance.model_service import USAGE, Reply, delta, events

REFUND = {"name": "refund", "arguments": json.dumps({"order": "A17", "amount": 400})}


def streamed(chunk, finish_reason="stop"):
    last = {"choices": [{"index": 0, "delta": {}, "finish_reason": finish_reason}]}
    return events(chunk, last, {"choices": [], "usage": USAGE}, "[DONE]")


def answer(request, released=None):
    """Play the model. Its history of lamps stays unfinished until `released` is set."""

    def endless():
        yield events(delta("Lamps are old")).body
        released.wait()

    last = request.body["messages"][-1]
    if last["role"] == "tool":
        return streamed(delta(f"I have {last['content']}."))
    if "history of lamps" in str(last):
        return Reply(200, endless(), {"content-type": "text/event-stream"})
    if "refund" in str(last):
        call = {"index": 0, "id": "call_1", "type": "function", "function": REFUND}
        return streamed({"choices": [{"index": 0, "delta": {"tool_calls": [call]}}]}, "tool_calls")
    return streamed(delta("I'm sorry about that."))
