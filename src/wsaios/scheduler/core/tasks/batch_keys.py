"""Idempotency keys of batches: find the batch that has a key, or give the key to a batch as it is sealed."""

from collections.abc import Callable
from functools import partial
from typing import Final

from wsaios.kernel.ports.events import FindKeyedBatch, SealBatch, SealKeyedBatch
from wsaios.kernel.ports.ledger import BatchById, IdempotencyOf, IdempotencyRow, QueryResult
from wsaios.kernel.tasks.task import Batch
from wsaios.scheduler.core.state.task_table import TaskTable
from wsaios.scheduler.core.tasks.admission import Pair
from wsaios.scheduler.core.tasks.batches import Batches

BATCH: Final = "\0batch\0"
"""The idempotency key of a batch is stored with this prefix before its tenant, to separate it from tasks' keys."""
_OnFound = Callable[[Batch | None], None]


class BatchKeys:
    """Looks keys up in the ledger. A key whose batch has been pruned is free again."""

    def __init__(self, table: TaskTable, batches: Batches) -> None:
        self._table = table
        self._batches = batches
        self._open_look_ups = 0
        # The keys that were assigned while any lookup was in progress. The ledger's answers may not include them yet.
        self._recently_assigned: dict[Pair, Batch] = {}

    def find(self, event: FindKeyedBatch) -> None:
        """Reply with the batch that has the key, or with None."""
        self._look_up((BATCH + event.tenant, event.key), partial(self._table.reply, event.token))

    def seal(self, event: SealKeyedBatch) -> None:
        """Seal a batch and assign the key to it.

        If another batch has got the key in the meantime, discard this batch and reply with the other one.
        """
        pair = BATCH + event.tenant, event.key
        self._look_up(pair, partial(self._seal, event, pair))

    def _seal(self, event: SealKeyedBatch, pair: Pair, key_holder: Batch | None) -> None:
        """Seal a batch under its key, or discard it if `key_holder` already has that key."""
        table = self._table
        batch = self._batches.staging(event.token, "seal", event.batch)
        if batch is None:
            return
        if key_holder is None:
            self._batches.seal(SealBatch(None, batch.id))
            batch.meta["idempotency_digest"] = event.digest
            key_holder = self._recently_assigned[pair] = batch
            # Store the key without a digest. Its batch may be pruned before the key expires, and the ledger lets a new
            # batch replace an unexpired key only if that has no digest.
            table.commit.keys.append(IdempotencyRow(*pair, batch.id, "", table.now_us + event.window_us))
        else:
            self._batches.discard(batch)
        table.reply(event.token, key_holder)

    def _look_up(self, pair: Pair, on_found: _OnFound) -> None:
        """Load the batch that has a key, which takes two queries, and call `on_found` with it or with None."""
        self._open_look_ups += 1
        self._table.ask(IdempotencyOf((pair,), self._table.now_us), partial(self._key_loaded, pair, on_found))

    def _key_loaded(self, pair: Pair, on_found: _OnFound, answer: QueryResult) -> None:
        if answer.keys:
            self._table.ask(BatchById(answer.keys[0].task), partial(self._batch_loaded, pair, on_found))
        else:
            self._end_look_up(pair, on_found, None)

    def _batch_loaded(self, pair: Pair, on_found: _OnFound, answer: QueryResult) -> None:
        self._end_look_up(pair, on_found, next(iter(answer.batches), None))

    def _end_look_up(self, pair: Pair, on_found: _OnFound, key_holder: Batch | None) -> None:
        on_found(self._recently_assigned.get(pair, key_holder))
        self._open_look_ups -= 1
        if not self._open_look_ups:
            self._recently_assigned.clear()
