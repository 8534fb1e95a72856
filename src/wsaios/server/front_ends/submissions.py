"""The part of ``POST /api/v1/tasks`` that needs no scheduler: check a small body, and write the answer."""

import asyncio
from typing import Final

import msgspec
from starlette import types as asgi
from starlette.exceptions import HTTPException

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ids import encode
from wsaios.server.front_ends.messages import Link, Submission, Submissions
from wsaios.server.rest.bodies import BodyType
from wsaios.server.rest.headers import Credentials, credentials_in, keyed
from wsaios.server.rest.models import Accepted, NewTask

PATH: Final = "/api/v1/tasks"
_MAX_BODY_BYTES: Final = 16 << 10
_MAX_ITEMS: Final = 256
"""With `_MAX_BODY_BYTES`, it keeps a message below the size of a frame."""
_NEW_TASK: Final = BodyType(NewTask)
_encode_json: Final = msgspec.json.Encoder().encode


class SubmissionBuffer:
    """Collects the submissions of one turn of the event loop, so that the parent checks each credential once."""

    def __init__(self, link: Link) -> None:
        self._link = link
        self._waiting: dict[Credentials, list[Submission]] = {}

    def take(self, request_id: int, scope: asgi.Scope, body: bytes) -> bool:
        """Send a request soon and return True, if it is a small and valid submission."""
        submission = valid_submission(scope, body, request_id) if is_submission(scope) else None
        if submission is None:
            return False
        if not self._waiting:
            asyncio.get_running_loop().call_soon(self._flush)
        self._waiting.setdefault(credentials_in(scope), []).append(submission)
        return True

    def _flush(self) -> None:
        waiting = self._waiting
        self._waiting = {}
        for credentials, items in waiting.items():
            for start in range(0, len(items), _MAX_ITEMS):
                self._link.send(Submissions(*credentials, items[start : start + _MAX_ITEMS]))


def is_submission(scope: asgi.Scope) -> bool:
    """Return whether a request is a ``POST /api/v1/tasks`` without a query."""
    return bool(scope["path"] == PATH and scope["method"] == "POST" and not scope["query_string"])


def valid_submission(scope: asgi.Scope, body: bytes, request_id: int = 0) -> Submission | None:
    """Decode the body of a submission. Return None if it is large or invalid; the route then answers it."""
    if len(body) > _MAX_BODY_BYTES:
        return None
    try:
        task: NewTask = _NEW_TASK.decode(body)
        options = keyed(scope, task.given("handler", "arguments"))
        if options:
            # msgpack cannot carry every integer and time that JSON can.
            msgspec.msgpack.decode(msgspec.msgpack.encode(options))
    except (HTTPException, InvalidInput, OverflowError, msgspec.MsgspecError):
        return None
    return Submission(request_id, task.handler, _encode_json(task.arguments), options, len(body))


async def send_accepted(send: asgi.Send, task: int) -> None:
    """Send the route's response for a task that is on disk."""
    task_id = encode(task)
    location = f"{PATH}/{task_id}"
    body = _encode_json(Accepted(task_id, location))
    headers = [
        (b"location", location.encode()),
        (b"content-length", b"%d" % len(body)),
        (b"content-type", b"application/json"),
    ]
    await send({"type": "http.response.start", "status": 201, "headers": headers})
    await send({"type": "http.response.body", "body": body})
