"""What the methods of the service share: their collaborators, the current call, and the parsing of ids."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager, aclosing, nullcontext
from typing import Any, NamedTuple, cast

from google.protobuf.message import DecodeError, Message

from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ids import decode
from wsaios.kernel.ports.log import Log
from wsaios.scheduler.api.updates import FeedSource, Kind, Update, updates
from wsaios.server.access.catalog import Catalog
from wsaios.server.access.gate import Access
from wsaios.server.access.guard import Guard
from wsaios.server.rpc.interceptors import Metadata, bearer_of


class Backend(NamedTuple):
    """What the service needs from the process that serves it.

    Attributes:
        at_most: Returns a block that is left quietly after some seconds, or when the server stops.
        traced: Returns the block in which a call runs, given its method and metadata.
    """

    access: Access
    catalog: Catalog
    feed: FeedSource
    at_most: Callable[[float | None], AbstractAsyncContextManager[Any]]
    log: Log
    traced: Callable[[str, Metadata], AbstractContextManager[None]] = lambda _method, _metadata: nullcontext()


class Work(NamedTuple):
    """A task, a batch or a run."""

    kind: Kind
    number: int


class Call(NamedTuple):
    """An authenticated call whose caller has the method's role."""

    backend: Backend
    guard: Guard
    metadata: Metadata
    certificate: str | None = None

    async def authenticate_again(self) -> None:
        """Raise `Unauthenticated` if the credential was revoked or has expired while the call was open."""
        await self.backend.access.authenticate(bearer_of(self.metadata), self.certificate)

    async def current(self, work: Work) -> Update:
        """Return the state of some work now."""
        async with aclosing(updates(self.guard, lambda: None, *work)) as stream:
            return cast(Update, await anext(stream))


def work_of(task_id: str) -> Work:
    """Parse the id of a task, a batch or a run. Raise InvalidInput if it is malformed."""
    kind: Kind = "task"
    if task_id.startswith("batch_"):
        kind = "batch"
    elif task_id.startswith("run_"):
        kind = "run"
    try:
        return Work(kind, decode(task_id, kind))
    except ValueError as error:
        raise InvalidInput("task_id", str(error)) from error


def parsed[M: Message](kind: type[M], data: bytes) -> M:
    """Decode a message. Raise InvalidInput if it is malformed, which grpcio would report as the server's failure."""
    try:
        message: M = kind.FromString(data)
    except DecodeError as error:
        raise InvalidInput("request", f"is not a valid {kind.__name__}") from error
    return message


def fields_of(update: Update) -> dict[str, Any]:
    """Return the fields that `ProgressUpdate` and `GetResponse` share."""
    return {
        "task_id": update.id,
        "progress": update.progress,
        "state": update.state,
        "ended": update.ended,
        "note": valid_text(update.note),
        "counts": update.counts,
    }


def valid_text(text: str) -> str:
    """Replace lone surrogates, which protobuf refuses."""
    return text.encode(errors="replace").decode()
