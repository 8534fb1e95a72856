"""Describe how work has ended, or why it was refused, as the JSON that goes back to a broker."""

from typing import Any, Final

import msgspec

from wsaios.kernel.errors import CallerError, MissingExtra, RunFailed, TaskFailed
from wsaios.scheduler import requests
from wsaios.server.access.guard import Guard
from wsaios.server.brokers.submissions import Accepted

Reply = dict[str, Any]
_MAX_MESSAGE_CHARS: Final = 2000


async def outcome(guard: Guard, work: Accepted) -> Reply:
    """Wait for a task or a run to finish, and return its result or its failure."""
    is_task = isinstance(work.request, requests.SubmitOne)
    end: requests.Request[bytes] = requests.ResultOf(work.number) if is_task else requests.RunResult(work.number)
    try:
        result = await guard.ask(end)
    except TaskFailed, RunFailed:
        view = await guard.status("task", work.number) if is_task else await guard.status("run", work.number)
        kind, message = (view.failure.kind, view.failure.message) if view.failure else (view.state, "")
        return {"id": work.id, "state": view.state, "error": _error(kind, message)}
    return {"id": work.id, "state": "succeeded", "result": msgspec.Raw(result)}


def refusal(error: Exception) -> Reply:
    """Describe why a message was refused. An error that may name the server's paths or hosts stays in its log."""
    if not isinstance(error, CallerError | MissingExtra):
        return {"state": "refused", "error": _error("InternalError", "the server failed; its log has the cause")}
    return {"state": "refused", "error": _error(type(error).__name__, str(error))}


def without_result(reply: Reply) -> Reply:
    """Return a reply in which an error replaces a result that is too large for the broker."""
    error = _error("ResultTooLarge", "the broker takes no message of this size; use REST")
    return {key: value for key, value in reply.items() if key != "result"} | {"error": error}


def _error(kind: str, message: str) -> dict[str, str]:
    return {"kind": kind, "message": message[:_MAX_MESSAGE_CHARS].encode(errors="replace").decode()}
