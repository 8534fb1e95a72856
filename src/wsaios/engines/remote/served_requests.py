"""The leader's side of the requests that one worker's calls make in one session."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

import msgspec

from wsaios.engines.invoke.leader import Answer, decoded_request
from wsaios.engines.remote.request_messages import Answers, CallRequest, Poll, Requests
from wsaios.kernel.errors import Fenced, LedgerUnavailable, NotRunning, Unacknowledged
from wsaios.scheduler.requests import Request

Execute = Callable[[CallRequest, Request[Any]], Awaitable[Any]]


class ServedRequests:
    """Executes each request once, however often it arrives, and keeps its answer until the worker has it.

    Args:
        on_due: Called when `take` has something new.
    """

    def __init__(self, on_due: Callable[[], None]) -> None:
        self._on_due = on_due
        self._tasks: dict[int, asyncio.Task[Answer | None]] = {}
        self._last = 0
        self._open: set[int] = set()
        self._due = Answers()

    def receive(self, body: Requests, execute: Execute) -> None:
        """Start the new requests of a message, and act on its poll."""
        for message in body.new:
            if message.id not in self._tasks and (message.id > self._last or message.id in self._open):
                self._tasks[message.id] = task = asyncio.create_task(_answer(message, execute), name="wsaios-request")
                task.add_done_callback(partial(self._finished, message.id))
        if body.poll is not None and body.poll.last >= self._last:
            self._polled(body.poll)

    def take(self) -> Answers:
        """Return what the next command must carry."""
        due = self._due
        self._due = Answers()
        return due

    def close(self) -> None:
        """Stop waiting for answers."""
        tasks = self._tasks
        self._tasks = {}
        for task in tasks.values():
            task.cancel()

    def _polled(self, poll: Poll) -> None:
        # A poll may be late, and must not open a request again that a later one has closed.
        self._open = {request_id for request_id in poll.open if request_id > self._last or request_id in self._open}
        self._last = poll.last
        for request_id in [
            request_id for request_id in self._tasks if request_id <= poll.last and request_id not in self._open
        ]:
            self._tasks.pop(request_id).cancel()
        for request_id in sorted(self._open):
            if (task := self._tasks.get(request_id)) is None:
                self._due.missing.append(request_id)
                self._on_due()
            elif task.done():
                self._finished(request_id, task)

    def _finished(self, request_id: int, task: asyncio.Task[Answer | None]) -> None:
        if self._tasks.get(request_id) is not task:
            return
        if task.cancelled() or (answer := task.result()) is None:
            # The next poll finds it missing, so that the worker sends it again.
            del self._tasks[request_id]
        else:
            self._due.answers.append(answer)
            self._on_due()


async def _answer(message: CallRequest, execute: Execute) -> Answer | None:
    """Return the answer, or None if the request should be repeated, because the leader or its ledger is away."""
    repeatable = False
    try:
        request = decoded_request(message.request)
        # An upload or a stream that has failed would give the same error for ever. Its caller opens a new one.
        repeatable = not hasattr(request, "handle") and (bool(message.receipt) or request.may_resend())
        return Answer(message.id, msgspec.msgpack.encode(await execute(message, request)))
    except (Fenced, NotRunning, Unacknowledged, LedgerUnavailable) as error:
        return None if repeatable else Answer.failed(message.id, error)
    except Exception as error:  # noqa: BLE001  # the call gets it
        return Answer.failed(message.id, error)
