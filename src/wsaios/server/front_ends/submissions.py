"""A front end's part of ``POST /api/v1/tasks``: it checks small bodies, and writes the answers that succeed."""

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
        """Send a request soon and return True, if it is a small and valid submission.

        The route answers all others, so an invalid one gets the same error as without front ends.
        """
        if scope["path"] != PATH or scope["method"] != "POST" or scope["query_string"] or len(body) > _MAX_BODY_BYTES:
            return False
        try:
            task: NewTask = _NEW_TASK.decode(body)
            options = keyed(scope, task.given("handler", "arguments"))
            if options:
                # msgpack cannot carry every integer and time that JSON can.
                msgspec.msgpack.decode(msgspec.msgpack.encode(options))
        except (HTTPException, InvalidInput, OverflowError, msgspec.MsgspecError):
            return False
        submission = Submission(request_id, task.handler, _encode_json(task.arguments), options, len(body))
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
