"""How a running call reaches the ledger's leader, whichever process or machine it runs on."""

import asyncio
import threading
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from contextvars import ContextVar
from functools import cache
from typing import TYPE_CHECKING, Any, Final, Protocol
from weakref import WeakSet

import msgspec

from wsaios.kernel.errors import InvalidInput, NotPossible
from wsaios.kernel.ports.component_calls import ComponentCall
from wsaios.kernel.ports.engine import Attempt
from wsaios.scheduler.api.errors import EncodedError, decode_error, encode_error

if TYPE_CHECKING:
    from wsaios.scheduler.requests import Request


class Leader(Protocol):
    """Sends requests in the name of a call's `attempts`. Any thread may use it.

    `scheduler/api/call_rules.py` lists the requests that a call may make.
    """

    @property
    def in_process(self) -> bool:
        """Whether the leader is this process."""

    @property
    def is_reachable(self) -> bool:
        """Whether this process can send requests. One that a handler has forked cannot."""

    def ask[A](self, attempts: Sequence[Attempt], request: Request[A], *, keeps_slot: bool = False) -> Future[A]:
        """Send a request. Cancel the future to stop waiting for the answer.

        A plain function may lose its slot while the request waits for work, unless it `keeps_slot`.
        """

    def ask_async[A](
        self,
        attempts: Sequence[Attempt],
        request: Request[A],
        *,
        keeps_slot: bool = False,
        is_alone: Callable[[str], bool] | None = None,  # noqa: ARG002  # only the engine's own loop can use it
    ) -> asyncio.Future[A]:
        """Do what `ask` does, but return a future of the running event loop.

        A leader may call `is_alone` with the name of an `AwaitStep`'s step, to fill in that field. It must first let
        the steps that the function has begun at the same time run.
        """
        return asyncio.wrap_future(self.ask(attempts, request, keeps_slot=keeps_slot))

    def wait_in_slot(self, attempts: Sequence[Attempt], *, for_model: bool) -> Future[None]:
        """Take the call out of its tenant's limit until the returned future is cancelled.

        With `for_model`, calls of models may also use its slot, but no others.
        """

    def result_of[A](self, future: Future[A]) -> A:
        """Block until a request is answered. Unless the leader is `in_process`, this works even on the event loop."""

    def call_component(self, attempts: Sequence[Attempt], call: ComponentCall) -> bytes:
        """Call a method of the state or the relations, and block until it is answered, even on the event loop."""


class _Unconnected:
    """The `Leader` of an engine that is not connected to a scheduler."""

    in_process = True
    is_reachable = False

    def ask[A](self, _attempts: Sequence[Attempt], _request: Request[A], **_: bool) -> Future[A]:
        """Refuse the request."""
        raise NotPossible("send a request from", "this call", "not connected to a scheduler")

    ask_async = ask

    def wait_in_slot(self, _attempts: Sequence[Attempt], **_: bool) -> Future[None]:
        """Do nothing."""
        return Future()

    def result_of[A](self, future: Future[A]) -> A:
        """Block until a request is answered."""
        return future.result()

    def call_component(self, _attempts: Sequence[Attempt], _call: ComponentCall) -> bytes:
        """Refuse the call."""
        raise NotPossible("use", "context.state", "not connected to a scheduler")


NO_LEADER: Final[Any] = _Unconnected()
LEADER: Final[ContextVar[Leader]] = ContextVar("wsaios_leader", default=NO_LEADER)
"""The leader for the call that the current code belongs to."""
IN_WORKER: Final = threading.Event()
"""Set while this process runs calls for a scheduler in another one."""
RUNNING_ENGINES: Final[WeakSet[object]] = WeakSet()
"""The local engines of this process that have started, and not yet stopped."""


def runs_calls() -> bool:
    """Return whether a scheduler or a worker in this process may be running a handler."""
    return IN_WORKER.is_set() or bool(RUNNING_ENGINES)


class Answer(msgspec.Struct, array_like=True, tag=1):
    """The encoded answer to the request with this `id`, or its error."""

    id: int
    value: bytes = b""
    error: EncodedError | None = None

    @classmethod
    def failed(cls, request_id: int, error: BaseException) -> Answer:
        """Return the answer that raises `error` in the caller."""
        return cls(request_id, error=encode_error(error))

    def settle(self, future: Future[Any] | asyncio.Future[Any], kind: type[Request[Any]]) -> None:
        """Complete the future of a request of class `kind`, unless it was cancelled."""
        is_awaited = future.set_running_or_notify_cancel() if isinstance(future, Future) else not future.done()
        if not is_awaited:
            return
        if self.error is not None:
            future.set_exception(decode_error(self.error))
            return
        try:
            future.set_result(_decoder(kind).decode(self.value))
        except msgspec.DecodeError as error:
            future.set_exception(InvalidInput("answer", f"{error}; use the same version of WSAIOS everywhere"))


def encoded_request(request: Request[Any]) -> bytes:
    """Validate and encode a request. Raises `InvalidInput`."""
    from wsaios.scheduler.api import messages  # noqa: PLC0415  # it would slow the start of every worker process

    return messages.encode_request(request)


def decoded_request(data: bytes) -> Request[Any]:
    """Decode a request. Raises `InvalidInput`."""
    try:
        request: Request[Any] = _decoder(None).decode(data)
    except msgspec.DecodeError as error:
        raise InvalidInput("request", f"{error}; the scheduler may be older than the worker") from None
    return request


def refuse_fork(what: str) -> NotPossible:
    """Return the error for a request from a process that a handler forked."""
    return NotPossible("use", what, "in the process that forked this one", "use a wsaios.Client here")


@cache
def _decoder(kind: type[Request[Any]] | None) -> msgspec.msgpack.Decoder[Any]:
    """Return the decoder for the answers to one class of request, or with None for all requests."""
    from wsaios.scheduler import requests  # noqa: PLC0415  # as in `encoded_request`
    from wsaios.scheduler.api import messages  # noqa: PLC0415

    return msgspec.msgpack.Decoder(requests.AnyRequest if kind is None else messages.answer_type(kind))
