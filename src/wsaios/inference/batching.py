"""Divide the rows of one call into batches of similar length.

The scheduler chooses the rows: at most `batch_size`, after at most 10 ms of waiting. Nothing is queued here, so an
urgent task waits only for a call that has already started.
"""

from collections.abc import Sequence
from typing import Final

from wsaios.definitions.model_inputs import estimate_tokens
from wsaios.inference.backend import Instance, Relay
from wsaios.kernel.ports.model import Model, ModelInput, ModelOutput

ENDPOINT_TOKENS: Final = 100_000
"""The default limit for one embeddings request. OpenAI accepts 300,000, and the count here is only an estimate."""
_REJECTED: Final = (400, 413, 422)


def padded_batches(
    lengths: Sequence[int], max_tokens: int, max_padding: int, added: Sequence[int] = (), max_width: int | None = None
) -> list[list[int]]:
    """Group row indices for a model that pads each row to the longest of its batch. A row always fits alone.

    Args:
        lengths: each row's tokens.
        max_tokens: the limit on a batch's tokens, including padding and generated ones.
        max_padding: the limit on the padding of a batch's inputs.
        added: the most tokens that each row may generate. A batch goes on until its last row ends.
        max_width: the limit on the longest input plus the longest output.
    """
    batches: list[list[int]] = []
    tokens = 0
    most_added = 0
    for row in _shortest_first(lengths):
        length = lengths[row]
        own_added = added[row] if added else 0
        tokens += length
        most_added = max(most_added, own_added)
        count = len(batches[-1]) + 1 if batches else 1
        width = length + most_added
        fits = width * count <= max_tokens and length * count - tokens <= max_padding and width <= (max_width or width)
        if batches and fits:
            batches[-1].append(row)
        else:
            batches.append([row])
            tokens = length
            most_added = own_added
    return batches


def unpadded_batches(lengths: Sequence[int], max_tokens: int) -> list[list[int]]:
    """Group row indices, shortest rows first, into batches of at most `max_tokens`. A row always fits alone."""
    batches: list[list[int]] = []
    tokens = 0
    for row in _shortest_first(lengths):
        tokens += lengths[row]
        if batches and tokens <= max_tokens:
            batches[-1].append(row)
        else:
            batches.append([row])
            tokens = lengths[row]
    return batches


def _shortest_first(lengths: Sequence[int]) -> list[int]:
    return sorted(range(len(lengths)), key=lengths.__getitem__)


class TokenLimited(Instance):
    """Implements `Model` with a server's model, and keeps each embeddings request within `max_tokens`."""

    def __init__(self, model: Model, max_tokens: int, relay: Relay) -> None:
        self.relay = relay
        self._model = model
        self._max_tokens = max_tokens

    async def load(self) -> None:
        """Load the server's model."""
        await self._model.load()

    async def unload(self) -> None:
        """Unload the server's model."""
        await self._model.unload()

    async def generate(self, inputs: Sequence[ModelInput]) -> Sequence[ModelOutput | Exception]:
        """Pass the call on."""
        return await self._model.generate(inputs)

    async def embed(self, inputs: Sequence[ModelInput]) -> Sequence[ModelOutput | Exception]:
        """Request the vectors in as many requests as necessary, one after another."""
        lengths = [estimate_tokens(given) for given in inputs]
        if sum(lengths) <= self._max_tokens:
            return await self._model.embed(inputs)
        outputs: dict[int, ModelOutput | Exception] = {}
        waiting = unpadded_batches(lengths, self._max_tokens)
        while waiting:
            rows = waiting.pop()
            try:
                outputs.update(zip(rows, await self._model.embed([inputs[row] for row in rows]), strict=True))
            except Exception as error:  # noqa: BLE001  # raising would discard the vectors that are already paid for
                if len(rows) > 1 and getattr(error, "status_code", None) in _REJECTED and not inputs[0].at_most_once:
                    waiting += [rows[: len(rows) // 2], rows[len(rows) // 2 :]]
                else:
                    outputs.update(dict.fromkeys(rows, error))
        return [outputs[row] for row in range(len(inputs))]
