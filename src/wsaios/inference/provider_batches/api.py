"""What the batch APIs of all providers have in common."""

from collections.abc import Container, Sequence
from typing import IO, Any, Final, NamedTuple, Protocol

import msgspec

from wsaios.inference.endpoints.server import Server
from wsaios.inference.openai.errors import ApiError
from wsaios.inference.openai.pdf_parts import with_way_round
from wsaios.kernel.providers.provider_batch import Job

CANCELLING: Final = frozenset({"cancelling", "canceling"})
CLOCK_SKEW_S: Final = 900.0
"""How far a provider's clock may be behind ours, when its batches are searched by their time."""


class Limits(NamedTuple):
    """The size of one batch."""

    lines: int
    size_bytes: int


class Status(msgspec.Struct, frozen=True):
    """The state of a provider's batch.

    Attributes:
        ended: Whether no more of its rows will run.
        whole: Whether it has ended by itself, so that every row should have a result.
        files: The files with its results.
        errors: Why it was refused as a whole, each with the row that is at fault, if one is named.
        lacks_output: Whether it has ended and seems to have answers, but names no file with them yet.
        lost: How many rows it had finished, and so may bill, if it has ended early and returns none of them.
    """

    id: str
    state: str
    ended: bool = False
    whole: bool = False
    done: int = 0
    files: tuple[str, ...] = ()
    errors: tuple[tuple[int | None, ApiError], ...] = ()
    lacks_output: bool = False
    lost: int = 0


class Search(NamedTuple):
    """The outcome of looking for a job's batch. If it is `undecided`, a batch that may be the one is still running."""

    status: Status | None = None
    undecided: bool = False


class BatchApi(Protocol):
    """One server's batch API. Methods raise the errors of `wsaios.inference.openai.errors`, and retry nothing."""

    server: Server
    limits: Limits
    only_chat: bool

    def request(self, path: str, body: dict[str, Any]) -> dict[str, Any]:
        """Return a request to an OpenAI path in the provider's form, without an id. Raises `InvalidRequest`."""

    async def upload(self, job: Job, lines: Sequence[bytes]) -> tuple[str, ...]:
        """Store the lines at the provider, if it takes them as a file, and return the file's id. This costs nothing."""

    async def create(self, job: Job, path: str, lines: Sequence[bytes]) -> Status:
        """Create the batch. After any error but a refusal, it may exist."""

    async def find(self, job: Job, others: Container[str]) -> Search:
        """Look for the batch of a job whose id is not known. `others` are ids that belong to other jobs."""

    async def status(self, batch: str) -> Status:
        """Return the state of a batch."""

    async def cancel(self, batch: str) -> Status:
        """Request a cancellation."""

    async def download(self, status: Status, file: IO[bytes]) -> None:
        """Write the result lines of a batch that has ended."""

    def succeeded(self, line: dict[str, Any]) -> bool:
        """Return whether a result line has an answer."""

    def response(self, line: dict[str, Any]) -> dict[str, Any] | None:
        """Return a line's response in the OpenAI format, or None if its row has not run. Raises its `ApiError`."""

    async def delete(self, job: Job) -> None:
        """Delete what the provider stores for a job."""


def row_id(token: str, row: int) -> str:
    """Return the ``custom_id`` of a job's row."""
    return f"{token}-{row}"


def row_of(token: str, custom_id: object) -> int | None:
    """Return the row that a ``custom_id`` names, or None if it is not one of this job."""
    own, _, row = str(custom_id).rpartition("-")
    return int(row) if own == token and row.isascii() and row.isdigit() else None


def line_of(token: str, row: int, request: bytes) -> bytes:
    """Return an encoded request with its id."""
    return b'{"custom_id":"%s",%s' % (row_id(token, row).encode(), request[1:])


def enclosed(head: bytes, lines: Sequence[bytes], separator: bytes, tail: bytes) -> bytes:
    """Return separated lines between a head and a tail. They are copied only once, since they may fill 200 MB."""
    return b"".join([head, *[part for line in lines for part in (separator, line)][1:], tail])


def error_of(server: Server, status_code: int, error: object) -> ApiError:
    """Return the error that a provider reports for a row or a batch, as a direct call would raise it."""
    body = server.key.redact_error(error)
    fields = body if isinstance(body, dict) else {"message": body}
    code = fields.get("code") or fields.get("type")
    message = f"{fields.get('message') or 'no message'!s:.1000}" + (f" ({code})" if code else "")
    return with_way_round(
        ApiError(f"{server.label} answered {status_code} in a batch: {message}", status_code, {}, body)
    )
