"""Take an agent's program through a wait for an approval, and through ``kill -9`` during its last request."""

import json
import os
import secrets
from pathlib import Path
from threading import Event

from tests.acceptance.agents.support import LOG
from tests.acceptance.model_service import KEY, Reply, chat, model_service, tool_calls
from tests.polling import until
from tests.windows.wine import running_program

ROOT = Path(__file__).parents[3]
ANSWER = "A1 is done"
EXPECTED = {
    # Only the request that the kill interrupted is sent twice.
    "requests": 4,
    "log": ["start", "look_up", "approved", "start", "refund", "start"],
    "result": ANSWER,
    "cost": 2.1,
    "warnings": [],
}
_LAST_REQUEST = 3
_USAGE = {"input_tokens": 7, "output_tokens": 2}


def outcome_of(python, module, ledger, folder):
    """Run a program that calls `support.serve`, and return what happened, in the form of `EXPECTED`."""
    is_asked = Event()
    is_killed = Event()

    def script(request):
        if len(service.requests) == _LAST_REQUEST:
            is_asked.set()
            is_killed.wait()
        return reply_to(request)

    with model_service() as service:
        service.script = script
        command = [str(python), "-m", module, ledger]
        variables = variables_for(service)
        try:
            with running_program(command, folder, variables) as first:
                until(lambda: is_asked.is_set() or first.process.poll() is not None)
                assert is_asked.is_set(), first.output
        finally:
            is_killed.set()
        with running_program(command, folder, variables) as second:
            assert second.finish() == 0, second.output
    printed = json.loads(second.wait_for(r'\{"result".*')[0])
    warnings = [line for line in (first.output + second.output).splitlines() if "warning" in line.lower()]
    log = (folder / LOG).read_text().split()
    return {"requests": len(service.requests), "log": log, **printed, "warnings": warnings}


def variables_for(service):
    """Return an environment in which every client talks to `service`, and to nothing else."""
    foreign = ("WSAIOS_", "OPENAI_", "ANTHROPIC_", "LANGCHAIN_", "LANGSMITH_")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(foreign)}
    anthropic = {"ANTHROPIC_BASE_URL": service.url.removesuffix("/v1"), "ANTHROPIC_API_KEY": KEY}
    path = os.pathsep.join([str(ROOT), str(ROOT / "src")])
    others = {"PYTHONPATH": path, "no_proxy": "127.0.0.1", "OPENAI_AGENTS_DISABLE_TRACING": "1"}
    return inherited | service.environment | anthropic | others


def reply_to(request):
    """Call the first tool that the conversation has not called, or else answer.

    Like a real model, this never gives the same ids and arguments twice.
    """
    conversation = json.dumps(request.body.get("messages") or request.body["input"])
    names = [tool.get("function", tool)["name"] for tool in request.body["tools"]]
    name = next((name for name in names if f'"name": "{name}"' not in conversation), None)
    return reply_with(request, name, {"order": "A1", "note": secrets.token_hex(6)})


def reply_with(request, name, arguments):
    """Call the tool with this name, or answer if that is None, in the form of the request's API."""
    unique = secrets.token_hex(6)
    if request.path.endswith("/messages"):
        return _message(name, arguments, unique)
    if request.path.endswith("/responses"):
        return response(ANSWER, [] if name is None else [(name, arguments)])
    return chat(ANSWER) if name is None else tool_calls((f"call_{unique}", name, arguments))


def _message(name, arguments, unique):
    block = {"type": "text", "text": ANSWER}
    if name is not None:
        block = {"type": "tool_use", "id": f"toolu_{unique}", "name": name, "input": arguments}
    message = {"id": f"msg_{unique}", "type": "message", "role": "assistant", "model": "support", "content": [block]}
    return Reply(200, message | {"stop_reason": "end_turn" if name is None else "tool_use", "usage": _USAGE})


def response(text, calls=()):
    """Return a Responses API answer with new ids. It makes these (name, arguments) calls, or else says `text`."""
    items = [
        {"type": "function_call", "call_id": _new_id("call"), "name": name, "arguments": json.dumps(arguments)}
        for name, arguments in calls
    ]
    if not items:
        content = [{"type": "output_text", "text": text, "annotations": []}]
        items = [{"type": "message", "role": "assistant", "content": content}]
    output = [item | {"id": _new_id("item"), "status": "completed"} for item in items]
    details = {"input_tokens_details": {"cached_tokens": 0}, "output_tokens_details": {"reasoning_tokens": 0}}
    body = {"id": _new_id("resp"), "object": "response", "created_at": 1, "model": "support", "status": "completed"}
    return Reply(200, body | {"output": output, "usage": _USAGE | details | {"total_tokens": 9}})


def _new_id(prefix):
    return f"{prefix}_{secrets.token_hex(6)}"
