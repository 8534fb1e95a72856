"""Accept model requests that exceed a task's size limit, by storing their large values as blobs."""

from collections.abc import Awaitable, Callable

from wsaios.definitions.calls import TaskBuilder
from wsaios.definitions.large_values import split_large
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.storage.blobs import RAISE_LIMIT, Blob, resolved_size, too_large


class LargeCalls:
    """Moves the large values of a model's arguments to blobs.

    Arguments of up to `inline_bytes` stay in the task. With their blobs they may have up to `limit_bytes`. `store` is
    called with the tenant and each blob.

    Attributes:
        builder: Builds the tasks of models.
    """

    def __init__(self, store: Callable[[str, Blob], Awaitable[None]], inline_bytes: int, limit_bytes: int) -> None:
        self._store = store
        self._inline_bytes = inline_bytes
        self._limit_bytes = limit_bytes
        self.builder = TaskBuilder(limit_bytes, remedy=RAISE_LIMIT)

    def check(self, payload: bytes, field: str = "arguments") -> None:
        """Raise `InvalidInput` if the arguments exceed the limit together with the blobs that they refer to."""
        if (size_bytes := resolved_size(payload)) > self._limit_bytes:
            raise InvalidInput(field, too_large(size_bytes, self._limit_bytes))

    async def stored(self, tenant: str, payload: bytes) -> bytes:
        """Store the large values of encoded arguments, and return the arguments that refer to them."""
        if len(payload) <= self._inline_bytes:
            return payload
        payload, blobs = split_large(payload, self._inline_bytes)
        for blob in blobs:
            await self._store(tenant, blob)
        return payload

    async def stored_rows(self, tenant: str, rows: list[bytes], first: int) -> list[bytes]:
        """Check and store the rows of a chunk, of which the first has this 1-based number."""
        for number, row in enumerate(rows, first):
            self.check(row, f"row {number}, arguments")
        return [row if len(row) <= self._inline_bytes else await self.stored(tenant, row) for row in rows]
