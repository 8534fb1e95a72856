"""Map a message onto a request, and the outcome onto a reply."""

from hashlib import sha256
from typing import Any, Final, NamedTuple
from uuid import uuid4

import msgspec

from wsaios.definitions.calls import check_name
from wsaios.kernel.errors import CallerError, InvalidInput, MissingExtra, RunFailed, TaskFailed
from wsaios.kernel.ids import encode
from wsaios.scheduler.api import requests
from wsaios.server.access.admission import json_object
from wsaios.server.access.catalog import Catalog
from wsaios.server.access.guard import Guard
from wsaios.server.mqtt.connection import Message

KINDS: Final = ("tasks", "runs", "events")
"""The level after the prefix in the topics of requests."""
MAX_PAYLOAD_BYTES: Final = 2 << 20
_MAX_TOPIC_CHARS: Final = 200
_MAX_MESSAGE_CHARS: Final = 2000
Submission = requests.SubmitOne | requests.RunStart | requests.EmitEvent
Reply = dict[str, Any]


class Accepted(NamedTuple):
    """A request that is on disk, and the number that it was given."""

    request: Submission
    number: int

    @property
    def id(self) -> str:
        """The id of the task, the run or the event."""
        if isinstance(self.request, requests.SubmitOne):
            return encode(self.number)
        return encode(self.number, "run" if isinstance(self.request, requests.RunStart) else "event")


def request_of(message: Message, prefix: str, catalog: Catalog) -> Submission:
    """Return the request that a message makes. Its token makes it safe to send again.

    Raises:
        InvalidInput: the topic or the payload is malformed, or the arguments do not fit the handler's schema.
    """
    if message.unreadable:
        raise InvalidInput("properties", f"cannot be read: {message.unreadable}")
    kind, _, name = message.topic.removeprefix(f"{prefix}/").partition("/")
    if kind not in KINDS or not name or not message.topic.startswith(f"{prefix}/"):
        raise InvalidInput("topic", f"must be {prefix}/tasks/HANDLER, {prefix}/runs/WORKFLOW or {prefix}/events/NAME")
    if len(message.payload) > MAX_PAYLOAD_BYTES:
        raise InvalidInput("payload", f"may have at most {MAX_PAYLOAD_BYTES:,} bytes")
    check_name("topic", name)
    body = {key: value for key, value in json_object(message.payload, "payload").items() if value is not None}
    if kind == "events":
        return _event(name, body)
    field = "arguments" if kind == "tasks" else "input"
    values = body.pop(field, {})
    if not isinstance(values, dict):
        raise InvalidInput(field, "must be a JSON object")
    if kind == "runs":
        return requests.RunStart(b"", msgspec.json.encode(values), body, uuid4().hex, name=name)
    catalog.check(name, values)
    return requests.SubmitOne(name, msgspec.json.encode(values), body, uuid4().hex)


def _event(name: str, body: dict[str, Any]) -> requests.EmitEvent:
    data = body.pop("data", None)
    key = body.pop("idempotency_key", None)
    if body:
        raise InvalidInput(min(body)[:100], "is not a field of an event, which has data and idempotency_key")
    if key is None:
        return requests.EmitEvent(name, data, uuid4().hex)
    same = msgspec.json.encode([check_name("idempotency_key", key), name, data], order="sorted")
    return requests.EmitEvent(name, data, f"mqtt:{sha256(same).hexdigest()}", again=True)


def check_response_topic(topic: str, prefix: str) -> None:
    """Raise InvalidInput unless a reply can be published to `topic` without becoming a request or a broker command."""
    if not 0 < len(topic) < _MAX_TOPIC_CHARS or not topic.isprintable() or topic[0] == "$" or {"+", "#"} & set(topic):
        reason = f"must have fewer than {_MAX_TOPIC_CHARS} characters, no wildcard, and no $ at its start"
        raise InvalidInput("response topic", reason)
    if any(f"{topic}/".startswith(f"{prefix}/{kind}/") for kind in KINDS):
        raise InvalidInput("response topic", "must not be a topic of requests")


async def outcome(guard: Guard, work: Accepted) -> Reply:
    """Wait for a task or a run to finish, and return its result or its failure."""
    is_task = isinstance(work.request, requests.SubmitOne)
    end: requests.Request[bytes] = requests.ResultOf(work.number) if is_task else requests.RunResult(work.number)
    try:
        result = await guard.ask(end)
    except (TaskFailed, RunFailed):
        view = await guard.status("task", work.number) if is_task else await guard.status("run", work.number)
        kind, message = (view.failure.kind, view.failure.message) if view.failure else (view.state, "")
        return {"id": work.id, "state": view.state, "error": _error(kind, message)}
    return {"id": work.id, "state": "succeeded", "result": msgspec.Raw(result)}


def refusal(error: Exception) -> Reply:
    """Describe why a message was refused. An error that may name the server's paths or hosts stays in its log."""
    if not isinstance(error, CallerError | MissingExtra):
        return {"state": "refused", "error": _error("InternalError", "the server failed; its log has the cause")}
    return {"state": "refused", "error": _error(type(error).__name__, str(error))}


def _error(kind: str, message: str) -> dict[str, str]:
    return {"kind": kind, "message": message[:_MAX_MESSAGE_CHARS].encode(errors="replace").decode()}
