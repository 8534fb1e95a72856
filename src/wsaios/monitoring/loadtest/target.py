"""The request that a load test repeats, and the causes of its failures."""

import asyncio
import errno
from contextlib import suppress
from http import HTTPStatus
from typing import Any, Final

import aiohttp
import msgspec

from wsaios.kernel.errors import InvalidInput, NoOwner
from wsaios.system import sockets

_NO_FILES: Final = "generator: out of open files"
_NO_PORTS: Final = "generator: out of ports"
OWN_FAULTS: Final = {_NO_FILES: "open files", _NO_PORTS: "ports"}
"""The causes of failure that lie with the machine that generates the load, each with what it has run out of."""
_EXHAUSTED: Final = {errno.EMFILE: _NO_FILES, errno.ENFILE: _NO_FILES, errno.EADDRNOTAVAIL: _NO_PORTS}
_UNFINISHED: Final = frozenset({"pending", "ready", "running", "retrying", "paused"})
_WAIT: Final = {"wait": "300"}


class TaskRequest(msgspec.Struct, frozen=True):
    """Submit a task and, if `wait`, wait for its result."""

    handler: str
    arguments: dict[str, Any]
    wait: bool = True


class ChatRequest(msgspec.Struct, frozen=True):
    """Ask a model for a chat completion."""

    model: str
    prompt: str


class _Task(msgspec.Struct):
    id: str
    state: str = "pending"


class _Refused(Exception):
    """The server answered with an error. `cause` is short enough to count by, and `detail` is for the user."""

    def __init__(self, status: int, body: bytes) -> None:
        name = ""
        self.detail = "the answer is not from `wsaios serve`"
        with suppress(msgspec.DecodeError, AttributeError, LookupError, TypeError):
            problem = msgspec.json.decode(body)
            if "error" in problem:
                name = problem["error"]["code"] or ""
                self.detail = problem["error"]["message"]
            else:
                name = problem["type"].rpartition(":")[2]
                self.detail = problem["detail"]
        self.status = status
        self.cause = f"{status} {name}".strip()
        super().__init__(self.cause)


class Target:
    """Sends one kind of request to one server."""

    def __init__(
        self, session: aiohttp.ClientSession, url: str, request: TaskRequest | ChatRequest, timeout_s: float
    ) -> None:
        self._session = session
        self._url = url
        self._timeout_s = timeout_s
        self._wait = isinstance(request, TaskRequest) and request.wait
        if isinstance(request, TaskRequest):
            self._endpoint = f"{url}/api/v1/tasks"
            self._body = msgspec.json.encode({"handler": request.handler, "arguments": request.arguments})
        else:
            self._endpoint = f"{url}/v1/chat/completions"
            messages = [{"role": "user", "content": request.prompt}]
            self._body = msgspec.json.encode({"model": request.model, "messages": messages})

    async def check(self) -> None:
        """Send the request once, so that a wrong address, key or name ends the test before it starts.

        Raises:
            NoOwner: the server does not answer.
            InvalidInput: it refuses the request.
        """
        try:
            async with asyncio.timeout(self._timeout_s):
                await self._fetch("POST", self._endpoint, data=self._body)
        except _Refused as error:
            raise InvalidInput(self._url, f"refused the first request ({error.cause}): {error.detail}") from None
        except (aiohttp.ClientError, OSError, msgspec.DecodeError) as error:
            raise NoOwner(self._url, f"the first request failed ({_cause(error)})") from None

    async def send(self) -> str | None:
        """Send the request. Return None if it succeeded, otherwise the cause."""
        try:
            async with asyncio.timeout(self._timeout_s):
                task = await self._fetch("POST", self._endpoint, data=self._body)
                while self._wait and task.state in _UNFINISHED:
                    task = await self._fetch("GET", f"{self._endpoint}/{task.id}", params=_WAIT)
        except _Refused as error:
            return error.cause
        except (aiohttp.ClientError, OSError, msgspec.DecodeError) as error:
            return _cause(error)
        return f"task {task.state}" if self._wait and task.state != "succeeded" else None

    async def _fetch(self, method: str, url: str, **options: Any) -> _Task:
        async with self._session.request(method, url, allow_redirects=False, **options) as response:
            body = await response.read()
        if response.status >= HTTPStatus.MULTIPLE_CHOICES:
            raise _Refused(response.status, body)
        return msgspec.json.decode(body, type=_Task)


def _cause(error: Exception) -> str:
    if isinstance(error, TimeoutError):
        return "timeout"
    if isinstance(error, msgspec.DecodeError):
        return "the answer is not from `wsaios serve`"
    if isinstance(error, aiohttp.ClientSSLError):
        return "TLS failed"
    number = getattr(error, "errno", None) or 0
    if number in _EXHAUSTED:
        return _EXHAUSTED[number]
    if isinstance(error, aiohttp.ClientConnectorError):
        return sockets.why_not_connected(error.os_error).lower() if number > 0 else "cannot connect"
    return "connection lost"
