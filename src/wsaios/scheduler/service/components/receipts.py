"""Apply a worker's write of the state or the relations once, even if it is sent again to another leader."""

from collections.abc import Callable
from typing import Final, NamedTuple

import msgspec

from wsaios.kernel.clock import Clock
from wsaios.kernel.errors import Unacknowledged, WsaiosError
from wsaios.kernel.ports.component_calls import ComponentCall
from wsaios.kernel.storage.record import RecordChange
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.components.component_calls import ComponentCallService
from wsaios.scheduler.service.storage.records import RecordService

RECEIPTS: Final = "write_receipts"
_KEEP_US: Final = 24 * 3600 * 1_000_000
_RECEIPT: Final = msgspec.msgpack.Decoder(tuple[int, bytes])


class _Receipt(NamedTuple):
    number: int
    answer: bytes


class Receipts:
    """Stores a receipt with each write: its id and its answer.

    The receipt is in the same commit as the write, so a resent write can be answered without applying it again.
    """

    def __init__(self, loop: Loop, calls: ComponentCallService, records: RecordService, clock: Clock) -> None:
        self._loop = loop
        self._calls = calls
        self._records = records
        self._clock = clock
        # After a failed commit the components keep their changes, and commit them again without the receipt.
        self._uncommitted: dict[str, _Receipt] = {}

    async def write(
        self, call: ComponentCall, key: str, number: int, check: Callable[[], object], *, again: bool
    ) -> bytes:
        """Apply the write `number` unless the receipt at `key` has it, and return its answer once it is durable.

        `again` says that the write may have been sent before. `check` is called just before the write, and may
        refuse it.

        Raises:
            InvalidInput, VersionConflict, NotRunning: nothing was changed.
            Unacknowledged: the change was made, but may not be durable.
        """
        if again:
            for record in await self._records.get(RECEIPTS, [key]):
                stored_number, answer = _RECEIPT.decode(record.value)
                if stored_number == number:
                    return answer
        if not self._loop.running():
            raise self._loop.not_running()
        receipt = self._uncommitted.get(key)
        if receipt is None or receipt.number != number:
            check()
            receipt = self._uncommitted[key] = _Receipt(number, call.answer(self._calls.components))
        change = RecordChange(RECEIPTS, key, msgspec.msgpack.encode(tuple(receipt)), self._clock.now_us() + _KEEP_US)
        self._loop.take_inbox_next()
        try:
            await self._records.write([change])
        except WsaiosError as error:
            raise Unacknowledged(str(error)) from error
        self._uncommitted.pop(key, None)
        return receipt.answer
