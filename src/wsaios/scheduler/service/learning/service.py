"""Carry out the fits that the core requests, away from the event loop, and send it the predictions."""

import asyncio
from array import array
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from importlib import import_module
from importlib.util import find_spec
from itertools import batched
from typing import Final

import msgspec

from wsaios.kernel.batches.classifier import Fit, Prediction
from wsaios.kernel.errors import LedgerUnavailable, MissingExtra, WsaiosError
from wsaios.kernel.models.model_kinds import EMBEDDING_MODEL
from wsaios.kernel.ports.events import Fitted
from wsaios.kernel.ports.ledger import EntriesOfRows, Reads
from wsaios.kernel.tasks.task import HandlerSpec, kind_of
from wsaios.scheduler.runtime.loop import Loop
from wsaios.scheduler.service.posting import post
from wsaios.scheduler.service.storage.async_reads import AsyncReads

_CHUNK_ROWS: Final = 500
_RETRY_S: Final = 0.5
_decode_vector: Final = msgspec.json.Decoder(list[float]).decode


def require_classifier(model: HandlerSpec | None) -> None:
    """Raise `MissingExtra` if this model needs a classifier to learn labels, and its library is not installed."""
    if kind_of(model) is EMBEDDING_MODEL and find_spec("sklearn") is None:
        raise MissingExtra("scikit-learn, which learns the labels from an embedding model,", "classifier")


class FitService:
    """Runs one fit at a time, and keeps nothing between them. Only the training rows' vectors are in memory at once."""

    def __init__(self, loop: Loop, reads: AsyncReads) -> None:
        self._loop = loop
        self._reads = reads
        self._running: set[asyncio.Task[None]] = set()
        self._one_at_a_time = asyncio.Lock()

    def start(self, fits: list[Fit]) -> None:
        """Start each fit."""
        for fit in fits:
            task = asyncio.get_running_loop().create_task(self._run(fit))
            self._running.add(task)
            task.add_done_callback(self._running.discard)

    def stop(self) -> None:
        """Abandon all fits. The next leader starts them again."""
        for task in self._running:
            task.cancel()
        self._one_at_a_time = asyncio.Lock()

    async def _run(self, fit: Fit) -> None:
        predictions = dict[int, Prediction]()
        error = ""
        while self._loop.running():
            try:
                async with self._one_at_a_time:
                    predictions = await self._predict(fit)
                break
            except LedgerUnavailable:
                await asyncio.sleep(_RETRY_S)
            except Exception as cause:  # noqa: BLE001  # whatever it is, the batch must not wait forever
                error = str(cause) if isinstance(cause, WsaiosError) else f"{type(cause).__name__}: {cause}"
                break
        # This event is lost only together with the core that asked, and the next core asks again.
        with suppress(WsaiosError):
            await post(self._loop, lambda token: Fitted(token, fit, predictions, error))

    async def _predict(self, fit: Fit) -> dict[int, Prediction]:
        require_classifier(None if self._loop.core is None else self._loop.core.executor.handlers.get(fit.handler))
        # The import takes about a second.
        await asyncio.to_thread(import_module, f"{__package__}.classifier")
        from wsaios.scheduler.service.learning.classifier import Classifier, cross_validate  # noqa: PLC0415

        training_vectors = {
            row: vector async for part in self._vectors(fit, list(fit.labels)) for row, vector in part.items()
        }
        layers = fit.earlier_layers
        predictions = await asyncio.to_thread(cross_validate, training_vectors, fit.labels, fit.checked, layers)
        classifier = await asyncio.to_thread(Classifier, training_vectors, fit.labels, layers)
        async for part in self._vectors(fit, fit.rows):
            predictions |= await asyncio.to_thread(classifier.predict, part, fit.sought)
        return predictions

    async def _vectors(self, fit: Fit, rows: Sequence[int]) -> AsyncIterator[dict[int, array[float]]]:
        for chunk in batched(rows, _CHUNK_ROWS, strict=False):
            query = EntriesOfRows(fit.batch, fit.handler, chunk)
            yield await self._reads.in_thread(_read_vectors, self._reads.blocking, query)


def _read_vectors(reads: Reads, query: EntriesOfRows) -> dict[int, array[float]]:
    entries = sorted(reads.asked(query).entries, key=lambda entry: entry.task)
    return {entry.task: array("f", _decode_vector(entry.data)) for entry in entries if entry.data}
