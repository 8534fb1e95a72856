"""Answer with labels from a served embedding model."""

import asyncio
from array import array
from collections import defaultdict
from collections.abc import Awaitable, Mapping, Sequence
from functools import lru_cache, partial
from itertools import batched
from typing import Protocol

import msgspec
from msgspec.structs import replace

from wsaios.definitions.labels import labels_in
from wsaios.inference.nearest_label import KEPT_LABEL_SETS, LabelSet, Vector
from wsaios.inference.serving.cache import IsUsable
from wsaios.inference.serving.calls import Answer, Call
from wsaios.kernel.codec.vectors import as_list
from wsaios.kernel.ports.model import ModelInput, ModelOutput, UnusableAnswer


class CachedCall(Protocol):
    """`AnswerCache.vectors` for one call."""

    def __call__(
        self, inputs: Sequence[ModelInput], is_usable: IsUsable, *, counts_hits: bool
    ) -> Awaitable[Sequence[Answer]]:
        """Return each input's vector: the stored one if it is usable, or else a new one."""


class _ServedLabels:
    """Gets the vectors of a `LabelSet` from a model. `key` is the JSON of its schema and of the model's parameters."""

    def __init__(self, key: bytes, examples: str) -> None:
        schema, _ = msgspec.json.decode(key)
        self.labels = LabelSet(labels_in(schema) or {}, examples)
        self._vectors: dict[str, Vector] = {}
        self._vector_space: tuple[str, int] | None = None
        self._is_fitted = False
        self._lock = asyncio.Lock()

    async def fit(
        self, call: Call, embed_cached: CachedCall | None, payer: ModelInput, batch_size: int
    ) -> Exception | None:
        """Embed the texts that have no vector yet, and charge the row of `payer`. Return the model's error, if any.

        The first label never comes from the cache. Its vector shows which model the server has now.
        """
        async with self._lock:
            if self._is_fitted:
                return None
            embed = call
            if embed_cached is not None:
                if not self._vectors and (error := await self._embed(call, payer, self.labels.texts[:1])) is not None:
                    return error
                embed = partial(embed_cached, is_usable=lambda _, stored: self.is_comparable(stored), counts_hits=False)
            missing = [text for text in dict.fromkeys(self.labels.texts) if text not in self._vectors]
            for some in batched(missing, batch_size, strict=False):
                if (error := await self._embed(embed, payer, some)) is not None:
                    return error
            await asyncio.to_thread(self.labels.fit, [self._vectors[text] for text in self.labels.texts])
            self._is_fitted = True
            self._vectors.clear()
        return None

    async def _embed(self, call: Call, payer: ModelInput, texts: Sequence[str]) -> Exception | None:
        inputs = [replace(_for_vector(payer), messages=[{"role": "user", "content": text}]) for text in texts]
        error = None
        for text, answer in zip(texts, await call(inputs), strict=True):
            if isinstance(answer, Exception):
                error = answer
            else:
                self._vectors[text] = array("d", as_list(answer.value))
                self._vector_space = self._vector_space or _vector_space(answer)
        return error

    def is_comparable(self, vector: ModelOutput) -> bool:
        """Return whether a vector comes from the same model as that of the first label."""
        return _vector_space(vector) == self._vector_space

    def labelled(self, answer: Answer) -> Answer:
        """Return an answer with its label in place of its vector."""
        if isinstance(answer, Exception):
            return answer
        try:
            (choice,) = self.labels.choose([as_list(answer.value)])
        except (TypeError, ValueError) as error:
            return UnusableAnswer(f"the row's vector cannot be compared with those of the labels: {error}")
        return replace(answer, value=choice.label, margin=self.labels.margin(choice))


class EmbeddedLabels:
    """Keeps what a model has learned of labels and examples, so that they are embedded once for all its calls."""

    def __init__(self) -> None:
        self._served_labels = lru_cache(KEPT_LABEL_SETS)(_ServedLabels)

    async def answer(
        self, call: Call, embed_cached: CachedCall | None, inputs: Sequence[ModelInput], batch_size: int
    ) -> list[Answer]:
        """Return the label for each input that has labels, and the vector of any other.

        Examples are embedded `batch_size` at a time, however few the inputs are.
        """
        groups = defaultdict[_ServedLabels, list[int]](list)
        answers: dict[int, Answer] = {}
        for at, given in enumerate(inputs):
            if given.schema is not None:
                served = self._served_labels(msgspec.json.encode([given.schema, given.params]), given.examples)
                if (known := served.labels.known(given.text)) is not None:
                    answers[at] = known
                else:
                    groups[served].append(at)
        # The labels come first, so that no row is paid for in vain.
        for served, rows in groups.items():
            payer = inputs[rows[0]]
            # Labels alone are few, and a server may take no more texts than this call has.
            size = batch_size if payer.examples else len(inputs)
            if (error := await served.fit(call, embed_cached, payer, size)) is not None:
                answers |= dict.fromkeys(rows, error)
        if asked := [at for at in range(len(inputs)) if at not in answers]:
            embed = call
            if embed_cached is not None:
                labels_by_row = {inputs[at].row: served for served, rows in groups.items() for at in rows}
                embed = partial(embed_cached, is_usable=partial(_suits_labels, labels_by_row), counts_hits=True)
            answers |= zip(asked, await embed([_for_vector(inputs[at]) for at in asked]), strict=True)
        for served, rows in groups.items():
            for at in rows:
                answers[at] = served.labelled(answers[at])
                await asyncio.sleep(0)  # thousands of labels take milliseconds for each row
        return [answers[at] for at in range(len(inputs))]


def _vector_space(vector: ModelOutput) -> tuple[str, int]:
    """Return what tells the vectors of two models apart: the model's name in the response, and their length."""
    return "" if vector.origin is None else vector.origin.version, len(vector.value)


def _suits_labels(labels_by_row: Mapping[int, _ServedLabels], given: ModelInput, stored: ModelOutput) -> bool:
    """Return whether a stored vector can be compared with the labels of its row, if that has any."""
    return given.row not in labels_by_row or labels_by_row[given.row].is_comparable(stored)


def _for_vector(given: ModelInput) -> ModelInput:
    return replace(given, schema=None, examples="")
