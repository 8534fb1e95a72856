"""What the routes need from the process that serves them."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any, NamedTuple, Protocol

from wsaios.config.mqtt import MqttConfig
from wsaios.kernel.blobs import MODEL_BYTES, Blob
from wsaios.kernel.ports.log import Log
from wsaios.kernel.prices import PriceList
from wsaios.kernel.views import BatchView
from wsaios.scheduler.api.requests import Request
from wsaios.scheduler.api.updates import FeedSource
from wsaios.server.access.catalog import Catalog
from wsaios.server.access.gate import Access
from wsaios.server.rest.activity import Activity
from wsaios.server.rest.input_ids import InputIds
from wsaios.server.rest.online_calls import OnlineCalls
from wsaios.server.rest.openai_jobs.runner import BatchRunner
from wsaios.tables.formats.mapping import ColumnMapping
from wsaios.tables.options import TableOptions


class Export(Protocol):
    """The rows of a batch with their results, in input order."""

    def lines(self) -> AsyncIterator[bytes]:
        """Yield the rows as JSON Lines."""

    async def write(self, path: Path) -> list[str]:
        """Write the rows in the format of the path's extension, and return warnings."""


class OpenExport(Protocol):
    """Prepares the download of a batch."""

    async def __call__(
        self,
        ask: Callable[[Request[Any]], Awaitable[Any]],
        batch: BatchView,
        *,
        keep_columns: bool,
        keep_failed: bool,
        readable: bool,
    ) -> Export:
        """Find the columns. Everything is read through `ask`, which checks the caller's rights."""


class Upload(Protocol):
    """The rows of an uploaded file. Its methods read the file, and block."""

    id_column: str | None
    count: int

    @property
    def notes(self) -> list[str]:
        """What the user should know about the rows read so far, such as a column that is not sent."""

    @property
    def meta(self) -> dict[str, Any]:
        """What the batch's metadata records about the rows: the notes, and the row numbers of a sample."""

    def __iter__(self) -> Iterator[dict[str, Any]]:
        """Yield the handler's arguments for each row."""

    def ids(self) -> list[str | int]:
        """Return each row's value in the id column."""

    def definition(self) -> dict[str, Any]:
        """Return the options of the batch that say what each row asks."""

    def stored(self) -> Iterator[Mapping[str, Any]]:
        """Yield the rows to submit with those options."""

    def blobs(self) -> Iterator[Blob]:
        """Yield the attachments that those rows refer to."""


class Attached(NamedTuple):
    """The columns of an upload that name images or PDFs, the ZIP file that has them, and the limit on a request."""

    columns: Sequence[str]
    archive: IO[bytes] | None
    limit_bytes: int


class ReadTable(Protocol):
    """Reads an uploaded file."""

    def __call__(
        self,
        file: IO[bytes],
        name: str,
        handler: str,
        mapping: ColumnMapping,
        options: TableOptions,
        *,
        asked: Mapping[str, Any],
        stages: Sequence[str],
        limit: int | None,
        sample: int | None,
        attached: Attached | None,
    ) -> Upload:
        """Open the file as rows for the handler. `asked` has the batch's options, `stages` its later handlers.

        With `limit`, only so many rows are read. With `sample`, so many of them are drawn at random.
        """


class Waits:
    """The long polls and event streams in progress, which must not delay a shutdown."""

    def __init__(self) -> None:
        self._limits: set[asyncio.Timeout] = set()
        self.closed = False

    @asynccontextmanager
    async def at_most(self, seconds: float | None) -> AsyncIterator[Callable[[], None]]:
        """Leave the block quietly after `seconds`, at `close`, or when the yielded function is called."""
        limit = asyncio.timeout(0 if self.closed else seconds)
        try:
            async with limit:
                self._limits.add(limit)
                yield lambda: self._end(limit)
        except TimeoutError:
            if not limit.expired():
                raise
        finally:
            self._limits.discard(limit)

    def close(self) -> None:
        """End every wait now, and later ones as they begin."""
        self.closed = True
        for limit in self._limits:
            self._end(limit)

    def _end(self, limit: asyncio.Timeout) -> None:
        if limit in self._limits and not limit.expired():
            limit.reschedule(0)


@dataclass
class Protocols:
    """What the process serves beside HTTP: its gRPC address, and the broker from which it takes messages."""

    grpc: str | None = None
    mqtt: MqttConfig | None = None


@dataclass(frozen=True)
class Gateway:
    """The collaborators of all routes. The scheduler itself is reachable only through a guard from `access`.

    Attributes:
        first_rows: Reads up to so many rows of an uploaded file, given its name and how it is written.
        role: Returns ``"owner"`` or ``"standby"``, or None while the scheduler does not accept work.
        online_wait_s: Returns how long an online call of a model's handler may wait to start.
        endpoint_health: Returns the state of each endpoint of a model, by the model's name.
        price_of: Returns the price of a model's handler, if it has one.
        model_api: Returns which of OpenAI's APIs a model has, such as ``embeddings``, by the model's name.
        body_bytes: The size of the JSON bodies that are in memory, by tenant.
        model_bytes: The limit on a request to a model.
        openai: The files and batches of the OpenAI API. Routes must pass it the caller's tenant.
    """

    access: Access
    catalog: Catalog
    feed: FeedSource
    role: Callable[[], str | None]
    read_table: ReadTable
    first_rows: Callable[[IO[bytes], str, TableOptions, int], list[dict[str, Any]]]
    open_export: OpenExport
    activity: Activity
    log: Log
    online: OnlineCalls
    online_wait_s: Callable[[str], float]
    openai: BatchRunner
    endpoint_health: Callable[[str], list[str]]
    price_of: Callable[[str], PriceList | None]
    input_ids: InputIds
    model_api: Callable[[str], str]
    model_bytes: int = MODEL_BYTES
    body_bytes: Counter[str] = field(default_factory=Counter)
    waits: Waits = field(default_factory=Waits)
    protocols: Protocols = field(default_factory=Protocols)
