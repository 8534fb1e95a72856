"""Encode the rows of a batch as they are read, and collect them into chunks."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Iterable, Mapping
from functools import partial
from hashlib import blake2b
from typing import Final

import msgspec

from wsaios.definitions.calls import TaskBuilder
from wsaios.definitions.row_checks import RowCheck
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.tasks.task import HandlerSpec

Rows = Iterable[Mapping[str, object]] | AsyncIterable[Mapping[str, object]]
CHUNK_ROWS: Final = 2000
CHUNK_BYTES: Final = 1 << 20
_YIELD_EVERY_S: Final = 0.005
_SORTED: Final = msgspec.json.Encoder(order="sorted")


class RowBuffer:
    """Encodes the rows of a batch and collects them into chunks, each large enough for a commit of its own.

    `spec` is the handler's spec if the rows are passed to it as arguments, and otherwise None. `check` is called with
    each row in the form in which it will be stored.
    """

    def __init__(self, builder: TaskBuilder, spec: HandlerSpec | None, check: RowCheck | None = None) -> None:
        self._check = check
        self._encode: Callable[[Mapping[str, object], HandlerSpec | None], bytes] = builder.encode
        self._spec = spec
        self.count = 0
        self._size_bytes = 0
        self.rows: list[bytes] = []

    async def chunks(self, rows: Rows) -> AsyncGenerator[tuple[list[bytes], int]]:
        """Read the rows, and yield each chunk with its size in bytes."""
        clock = asyncio.get_running_loop().time
        until_s = clock() + _YIELD_EVERY_S
        if isinstance(rows, AsyncIterable):
            async for row in rows:
                if self.add(row):
                    yield self.take()
                # An async iterable may never suspend, and checking a row can take long. So yield to the event loop
                # regularly.
                if clock() > until_s:
                    await asyncio.sleep(0)
                    until_s = clock() + _YIELD_EVERY_S
        else:
            for row in rows:
                if self.add(row):
                    yield self.take()
                # Yield regularly, so that a slow source does not block the event loop.
                if clock() > until_s:
                    await asyncio.sleep(0)
                    until_s = clock() + _YIELD_EVERY_S
        if self.rows:
            yield self.take()

    def add(self, row: Mapping[str, object]) -> bool:
        """Add a row. Return True when the chunk is full and should be taken.

        Raises:
            InvalidInput: the row is invalid; the error gives its 1-based number.
        """
        self.count += 1
        try:
            data = self._encode(row, self._spec)
            if self._check is not None:
                self._check(msgspec.json.decode(data))
        except InvalidInput as error:
            raise error.in_row(self.count) from error
        self.rows.append(data)
        self._size_bytes += len(data)
        return len(self.rows) >= CHUNK_ROWS or self._size_bytes >= CHUNK_BYTES

    def take(self) -> tuple[list[bytes], int]:
        """Remove and return the collected rows and their size in bytes."""
        rows = self.rows
        size_bytes = self._size_bytes
        self.rows = []
        self._size_bytes = 0
        return rows, size_bytes


class KeyedRowBuffer(RowBuffer):
    """A `RowBuffer` that also computes a digest of `prefix` and the rows taken so far.

    The order of the keys within a row does not affect the digest.
    """

    def __init__(self, builder: TaskBuilder, spec: HandlerSpec | None, check: RowCheck | None, prefix: str) -> None:
        super().__init__(builder, spec, check)
        self._encode = partial(builder.encode, keyed=True)
        self._hash = blake2b(prefix.encode(), digest_size=16)

    @property
    def digest(self) -> str:
        """The digest, in hexadecimal."""
        return self._hash.hexdigest()

    def take(self) -> tuple[list[bytes], int]:
        """Remove and return the collected rows and their size in bytes."""
        for row in self.rows:
            self._hash.update(_SORTED.encode(msgspec.json.decode(row)))
        return super().take()
