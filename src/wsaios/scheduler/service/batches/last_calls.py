"""Find the last model calls of a batch's failed rows, and discard them, so that a replay asks again.

A row's *last* calls are those that no step has followed. No stored step can depend on their answers.

After ``asyncio.gather`` or `call_many`, these are all the calls that ran together. The new requests skip earlier
batches and the cache. A new batch does reuse rejected answers, because an edit of the function may have made them
usable.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import Final

from wsaios.kernel.batches.batch_definition import handlers_of
from wsaios.kernel.errors import UnknownBatch
from wsaios.kernel.functions.durable import STEPS, StepRecord, decode_step, encode_step, step_key
from wsaios.kernel.functions.step_names import read_step_name
from wsaios.kernel.ids import IdRange, encode
from wsaios.kernel.ports.ledger import EndedAfter
from wsaios.kernel.states import State
from wsaios.kernel.storage.record import RecordChange
from wsaios.kernel.tasks.task import MODEL, Outcome
from wsaios.scheduler.core.state.task_table import PASSED_ON
from wsaios.scheduler.service.inspection.inspect import Inspector
from wsaios.scheduler.service.storage.async_reads import AsyncReads
from wsaios.scheduler.service.storage.records import RecordService

_PAGE: Final = 200


class LastCalls:
    """Reads and rewrites the stored steps of rows that have failed. Its methods raise `UnknownBatch`."""

    def __init__(self, reads: AsyncReads, records: RecordService, inspector: Inspector) -> None:
        self._reads = reads
        self._records = records
        self._inspector = inspector

    async def exist(self, batch_id: int) -> bool:
        """Return whether any failed row of a batch has such a call."""
        async with aclosing(self._failed_rows(batch_id)) as pages:
            async for page in pages:
                for row in page:
                    if await self._last_calls(row):
                        return True
        return False

    async def discard(self, batch_id: int) -> int:
        """Store those calls as steps that have to start again, and return their number."""
        discarded = 0
        async for page in self._failed_rows(batch_id):
            changes = []
            for row in page:
                for key, step in (await self._last_calls(row)).items():
                    changes.append(RecordChange(STEPS, key, encode_step(step.to_ask_again())))
                    if _is_agent_request(outer_key := key.rpartition("/")[0]):
                        changes.append(RecordChange(STEPS, outer_key, None))
                    discarded += 1
            if changes:
                await self._records.write(changes)
        return discarded

    async def _failed_rows(self, batch_id: int) -> AsyncGenerator[list[Outcome]]:
        """Yield pages of the failed rows that have steps."""
        batch = await self._reads.batch(batch_id)
        if batch is None:
            raise UnknownBatch(encode(batch_id, "batch"))
        for ids in (IdRange(*bounds) for bounds in batch.ranges):
            after = ids.first - 1
            while rows := (await self._reads.asked(EndedAfter(after, ids.last, (int(State.FAILED),), _PAGE))).outcomes:
                yield [row for row in rows if row.body.durable is not None and ids.place_of(row.id) is not None]
                after = rows[-1].id

    async def _last_calls(self, row: Outcome) -> dict[str, StepRecord]:
        """Return a row's last model calls by key. Those inside a step that has succeeded would not be reached again."""
        steps = await self._steps(row)
        # A step around others starts again with its function, so only the inner ones show when it first began.
        outer_keys = {key.rpartition("/")[0] for key in steps}
        last_start_us = max((step.started_us for key, step in steps.items() if key not in outer_keys), default=0)
        succeeded = {key: step for key, step in steps.items() if step.state == "succeeded"}
        kept_steps = (key for key, step in succeeded.items() if step.kind == "step" and not _is_agent_request(key))
        inside_steps = tuple(f"{key}/" for key in kept_steps)
        return {
            key: step
            for key, step in succeeded.items()
            if step.ended_us > last_start_us and not key.startswith(inside_steps) and await self._calls_model(step)
        }

    async def _steps(self, row: Outcome) -> dict[str, StepRecord]:
        prefix = step_key(row.id, len(row.body.then))
        steps: dict[str, StepRecord] = {}
        after = ""
        while page := await self._records.scan(STEPS, prefix, after, _PAGE, descending=False):
            steps |= {record.key: decode_step(record.value) for record in page}
            after = page[-1].key
        return steps

    async def _calls_model(self, step: StepRecord) -> bool:
        """Return whether a step has called a model and nothing else. Other handlers may have had effects."""
        if step.kind == "call":
            child = await self._inspector.view(step.child)
            has_stages = any(PASSED_ON in (reason or "") for *_, reason in child.row.body.history)
            return child.shard.handler.startswith(MODEL) and not has_stages
        batch = await self._reads.batch(step.child) if step.kind == "call_many" else None
        return batch is not None and all(handler.startswith(MODEL) for handler in handlers_of(batch))


def _is_agent_request(key: str) -> bool:
    """Return whether a step is the one around a request of Pydantic AI, which only stores a copy of the answer."""
    return read_step_name(key).purpose == "agent_request"
