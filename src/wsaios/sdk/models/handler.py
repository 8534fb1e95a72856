"""The handler ``model/NAME`` of a model that implements the `Model` port."""

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Any, Final

import msgspec

from wsaios.config.models import ModelConfig
from wsaios.engines.invoke.arguments import Unfit
from wsaios.engines.invoke.context import Context
from wsaios.engines.invoke.verdicts import GiveUp
from wsaios.inference.custom import CustomModel
from wsaios.inference.openai.model import OpenAiModel
from wsaios.kernel.errors import InvalidInput, MissingExtra
from wsaios.planning.model_inputs import model_input
from wsaios.planning.openai.requests import is_request, request_input
from wsaios.ports.model import Model, ModelInput, ModelOutput, UnusableAnswer
from wsaios.sdk.models.calls import Answer, Call
from wsaios.sdk.models.meter import Meter
from wsaios.sdk.models.structured import ResponseFormats, Structured
from wsaios.sdk.models.whole_requests import answer_requests

Backend = OpenAiModel | CustomModel
_TEXTS_PER_REQUEST: Final = 32


class _Unusable(GiveUp):
    kind = UnusableAnswer.__name__


class ServedModel:
    """A batched handler that loads its model on first use, and returns the bare value of each output.

    Attributes:
        running: The default limit on concurrent calls.
        batch_size: The default number of rows per call.
    """

    def __init__(self, name: str, config: ModelConfig, backend: Backend, running: int) -> None:
        self.name = name
        self.config = config
        self.backend = backend
        self.running = running
        batched = isinstance(backend, OpenAiModel) and self.embeds
        self.batch_size = config.batch_size or (_TEXTS_PER_REQUEST if batched else 1)
        self._model: Model = backend
        self._formats = ResponseFormats()
        self._loading: asyncio.Future[None] | None = None

    @property
    def embeds(self) -> bool:
        """Whether the model computes vectors rather than texts."""
        return self.backend.api == "embeddings"

    def input_of(self, row: object) -> ModelInput:
        """Return the input for a task's arguments. Raises `InvalidInput` if they are not valid."""
        config = self.config
        if is_request(row):
            return request_input(row, system=config.system, params=config.params)
        return model_input(row, embeds=self.embeds, system=config.system, params=config.params, schema=config.schema)

    async def __call__(self, rows: list[object], context: Context) -> list[Any]:
        """Return the text, the vector or the error of each row."""
        checked = [self._checked(row, at, once=context.at_most_once) for at, row in enumerate(rows)]
        inputs = [each for each in checked if isinstance(each, ModelInput)]
        if not inputs:
            return checked
        meter = Meter(len(rows), self.config.price)
        results: list[Any] = [*checked]
        for given, output in zip(inputs, await self._answer(partial(self._call, meter), inputs), strict=True):
            results[given.row] = meter.metered(given.row, output, _result(output))
        return results

    async def _answer(self, call: Call, inputs: Sequence[ModelInput]) -> Sequence[Answer]:
        """Answer inputs through `call`, adding what whole requests and schemas need."""
        if all(given.schema is None and given.request is None for given in inputs):
            return await call(inputs)
        if isinstance(self.backend, OpenAiModel):
            call = call if self.backend.api == "completions" else partial(self._formats.ask, call)
        else:
            call = partial(answer_requests, call=call, model=self.name, embeds=self.embeds)
        return await Structured(call, self.config.schema_retries)(inputs)

    async def _call(self, meter: Meter, inputs: Sequence[ModelInput]) -> Sequence[ModelOutput | Exception]:
        """Send inputs to the model, and count what its answers used."""
        await self.load()
        try:
            outputs = await (self._model.embed if self.embeds else self._model.generate)(inputs)
        except UnusableAnswer as error:
            # Its token counts cover the whole request, so only the first row is charged.
            meter.count(inputs, [error])
            return [error] * len(inputs)
        meter.count(inputs, outputs)
        return outputs

    async def load(self) -> None:
        """Load the model unless it is loaded. Concurrent callers share one attempt, which outlives their cancellation.

        Raises:
            ModelUnavailable, UnknownHandler: it cannot be loaded or imported; the next call tries again.
        """
        if self._loading is None or (self._loading.done() and not self._is_loaded()):
            self._loading = asyncio.ensure_future(self._model.load())
        await asyncio.shield(self._loading)

    async def unload(self) -> None:
        """Unload the model if it is loaded, or abandon loading it."""
        if self._is_loaded():
            await self._model.unload()
        elif self._loading is not None:
            self._loading.cancel()
        self._loading = None

    def _is_loaded(self) -> bool:
        loading = self._loading
        return loading is not None and loading.done() and not loading.cancelled() and loading.exception() is None

    def _checked(self, row: object, at: int, *, once: bool) -> ModelInput | Unfit:
        try:
            given = self.input_of(row)
        except (InvalidInput, MissingExtra) as error:
            return Unfit(str(error))
        return msgspec.structs.replace(given, at_most_once=once, row=at) if once or at else given


def _result(output: ModelOutput | Exception) -> Any:
    if isinstance(output, UnusableAnswer):
        return _Unusable(str(output))
    return output if isinstance(output, Exception) else output.value
