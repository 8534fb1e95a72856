"""Send a name such as ``anthropic:NAME`` as it is written, if a gateway lacks the backend that it implies.

Those are the two *readings* of the name; see `config.model_prefixes`. The gateway's first answers decide between them.

The second reading is tried if no call has succeeded yet, and one of these happens:

- The server lacks the route or the model.
- The server wants a key that is not set, or refuses the declaration's own key in Anthropic's header.
- The declaration or the request has something that Anthropic's API lacks, such as ``seed``.
"""

import asyncio
import re
from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from typing import Any, Final, cast

from wsaios.engines.provider.classify import KEY_REFUSALS, blames_model
from wsaios.inference.backend import Instance, OnChunk, Relay
from wsaios.inference.errors import InvalidRequest
from wsaios.inference.openai.errors import ApiError
from wsaios.kernel.errors import ModelUnavailable
from wsaios.kernel.ports.model import ModelInput, ModelOutput, UnusableAnswer

Answer = ModelOutput | Exception
_NO_ROUTE: Final = frozenset({404, 405, 410, 501})
_BAD_REQUEST: Final = frozenset({400, 422})
_NO_SUCH_NAME: Final = re.compile(
    r"(unknown|invalid|unsupported|unrecognized|no such) (model|provider|route|endpoint|path|url)"
    r"|\b(model|provider)\b.{0,120}\b(not (found|exist|available|provided|specified)|must be in the)",
    re.IGNORECASE,
)


class ModelNameFallback(Instance):
    """Implements `Model` with the `implied` backend, or `as_written` if the server lacks that before any success.

    Args:
        may_lack_key: Returns whether a refused key can mean that the server reads another variable or header.
        say: Is called once, when the server has answered a request as written.
    """

    def __init__(
        self, implied: Instance, as_written: Instance, may_lack_key: Callable[[], bool], say: Callable[[], None]
    ) -> None:
        self.relay = self._relay
        self._implied = implied
        self._as_written = as_written
        self._may_lack_key = may_lack_key
        self._say = say
        self._loaded: list[Instance] = []
        self._chosen: Instance | None = None

    async def load(self) -> None:
        """Load both readings. If the key of one is not set, the other is chosen."""
        problems: list[ModelUnavailable] = []
        for reading in (self._implied, self._as_written):
            try:
                await reading.load()
            except ModelUnavailable as problem:
                problems.append(problem)
            else:
                self._loaded.append(reading)
        if not self._loaded:
            raise problems[0]
        if problems:
            self._choose(self._loaded[0])

    async def unload(self) -> None:
        """Unload the readings that were loaded."""
        while self._loaded:
            await self._loaded.pop().unload()

    async def generate(self, inputs: Sequence[ModelInput]) -> Sequence[Answer]:
        """Generate a text for each input."""
        if self._chosen is not None:
            return await self._chosen.generate(inputs)
        calls = (self._ask(lambda model, given=given: model.generate([given])) for given in inputs)  # type: ignore[misc]
        return [answer for (answer,) in await asyncio.gather(*calls)]

    async def embed(self, inputs: Sequence[ModelInput]) -> Sequence[Answer]:
        """Compute a vector for each input."""
        return await self._ask(lambda model: model.embed(inputs))

    async def stream(self, given: ModelInput) -> AsyncGenerator[ModelOutput, None]:
        """Yield a text piece by piece. The first piece shows which reading works."""
        opened: list[AsyncGenerator[ModelOutput, None]] = []

        async def begin(model: Instance) -> list[Answer]:
            opened.append(cast("AsyncGenerator[ModelOutput, None]", model.stream(given)))
            return [await anext(opened[-1])]

        (first,) = await self._ask(begin)
        async with aclosing(opened[-1]) as rest:
            yield cast("ModelOutput", first)
            async for piece in rest:
                yield piece

    async def _relay(self, given: ModelInput, on_chunk: OnChunk) -> Answer:
        async def relay(model: Instance) -> list[Answer]:
            def choose_and_pass_on(chunk: dict[str, Any]) -> None:
                self._choose(model)
                on_chunk(chunk)

            deliver = choose_and_pass_on if self._chosen is None else on_chunk
            return [await cast("Relay", model.relay)(given, deliver)]

        return (await self._ask(relay))[0]

    async def _ask(self, call: Callable[[Instance], Awaitable[Sequence[Answer]]]) -> Sequence[Answer]:
        """Return or raise what `call` does with the reading that the server takes. A refusal is not billed."""
        if self._chosen is not None:
            return await call(self._chosen)
        outcome = await self._try(self._implied, call)
        if self._is_lacking(outcome):
            second = await self._try(self._as_written, call)
            # If the server has neither, the error about the usual reading is the one that helps.
            if not lacks_route_or_model(_error_in(second)):
                outcome = second
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    async def _try(
        self, reading: Instance, call: Callable[[Instance], Awaitable[Sequence[Answer]]]
    ) -> Sequence[Answer] | Exception:
        try:
            answers = await call(reading)
        except Exception as error:  # noqa: BLE001  # `_ask` raises it, unless the other reading works
            return error
        if any(map(_was_answered, answers)):
            self._choose(reading)
        return answers

    def _is_lacking(self, outcome: Sequence[Answer] | Exception) -> bool:
        """Return whether the server seems to lack the implied reading, which no other call has found to work."""
        return self._chosen is not self._implied and may_need_other_reading(_error_in(outcome), self._may_lack_key)

    def _choose(self, reading: Instance) -> None:
        if self._chosen is None:
            self._chosen = reading
            if reading is self._as_written:
                self._say()


def _was_answered(answer: Answer) -> bool:
    return isinstance(answer, ModelOutput) or (isinstance(answer, UnusableAnswer) and answer.paid is not None)


def _error_in(outcome: Sequence[Answer] | Exception) -> Exception | None:
    first = outcome if isinstance(outcome, Exception) else outcome[0]
    return first if isinstance(first, Exception) else None


def may_need_other_reading(error: Exception | None, may_lack_key: Callable[[], bool]) -> bool:
    """Return whether an error under the usual reading can mean that the declaration is meant as written."""
    if isinstance(error, ApiError) and error.status_code in KEY_REFUSALS and may_lack_key():
        return True
    # An invalid request is one that has no translation to Anthropic's API.
    return isinstance(error, InvalidRequest) or lacks_route_or_model(error)


def lacks_route_or_model(error: Exception | None) -> bool:
    """Return whether an error says that the server does not have the request's route or model."""
    if not isinstance(error, ApiError):
        return False
    text = str(error.body)
    is_named = error.status_code in _BAD_REQUEST and _NO_SUCH_NAME.search(text) is not None
    return error.status_code in _NO_ROUTE or is_named or blames_model(text)
