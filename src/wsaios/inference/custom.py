"""A user's own class as a model."""

import asyncio
import inspect
import re
from collections.abc import Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any

from wsaios.config.sections.models import ModelConfig
from wsaios.inference.backend import Instance
from wsaios.kernel.codec.vectors import Vector, as_list, from_array
from wsaios.kernel.errors import ModelUnavailable
from wsaios.kernel.ports.model import ModelInput, ModelOutput, UnusableAnswer


class WordByWord:
    """The base of a fake model whose answers are streamed one word at a time, with this pause after each."""

    word_delay_s = 0.05


class CustomModel(Instance):
    """Implements `Model` with a class, or an instance, that has `generate` or `embed`.

    Its `load` and `unload` are optional, and it may return bare texts or vectors. Its constructor and any plain methods
    run in up to `threads` threads; coroutines run on the event loop.
    """

    def __init__(self, name: str, config: ModelConfig, source: Any, threads: int) -> None:
        self._name = name
        self._config = config
        self._source = source
        self._new_threads = partial(ThreadPoolExecutor, threads, "wsaios-model")
        self._threads = self._new_threads()
        self._busy: set[Future[Any]] = set()
        self._instance: Any = None

    async def load(self) -> None:
        """Create the instance and call its `load`. Raises `ModelUnavailable` if either fails."""
        try:
            await self.create()
        except Exception as error:
            raise ModelUnavailable(self._name, f"loading failed: {type(error).__name__}: {error}") from error

    async def create(self) -> None:
        """Create the instance and call its `load`, passing on their exceptions."""
        source = self._source
        created = inspect.isclass(source)
        self._instance = await self._call(partial(source, **self._config.options)) if created else source
        if hasattr(self._instance, "load"):
            await self._call(self._instance.load)

    async def unload(self) -> None:
        """Call the instance's `unload`, unless an abandoned call is still using it in a thread."""
        if hasattr(self._instance, "unload") and all(call.done() for call in self._busy):
            await self._call(self._instance.unload)
        self._instance = None
        self._threads.shutdown(wait=False)
        self._threads = self._new_threads()

    async def generate(self, inputs: Sequence[ModelInput]) -> list[ModelOutput | Exception]:
        """Call the instance's `generate` with a list."""
        return await self._outputs("generate", inputs)

    async def generate_with_preview(
        self, inputs: Sequence[ModelInput], on_piece: Callable[[int, str], bool], /
    ) -> list[ModelOutput | Exception]:
        """Generate the texts. A fake then hands them out word by word."""
        outputs = await self.generate(inputs)
        if isinstance(self._instance, WordByWord):
            for index, output in enumerate(outputs):
                if isinstance(output, ModelOutput) and isinstance(output.value, str):
                    for word in re.findall(r"\S+\s*|\s+", output.value):
                        on_piece(index, word)
                        await asyncio.sleep(self._instance.word_delay_s)
        return outputs

    async def embed(self, inputs: Sequence[ModelInput]) -> list[ModelOutput | Exception]:
        """Call the instance's `embed` with a list."""
        return await self._outputs("embed", inputs)

    async def _outputs(self, method: str, inputs: Sequence[ModelInput]) -> list[ModelOutput | Exception]:
        convert = _vectors if method == "embed" else _plain
        results = as_list(convert(await self._call(getattr(self._instance, method), list(inputs))))
        if not isinstance(results, list | tuple) or len(results) != len(inputs):
            returned = f"{len(results)} outputs" if isinstance(results, list | tuple) else type(results).__name__
            raise UnusableAnswer(f"{method} must return a list of {len(inputs)} outputs, but returned {returned}")
        return [
            output if isinstance(output, ModelOutput | Exception) else ModelOutput(convert(output))
            for output in results
        ]

    async def _call(self, function: Callable[..., Any], *arguments: object) -> Any:
        if inspect.iscoroutinefunction(function):
            return await function(*arguments)
        call = self._threads.submit(_in_thread, function, *arguments)
        self._busy = {running for running in self._busy if not running.done()} | {call}
        return await asyncio.wrap_future(call)


def _in_thread(function: Callable[..., Any], *arguments: object) -> Any:
    try:
        return function(*arguments)
    except StopIteration as error:
        # An asyncio future cannot hold this exception, so its caller would wait for ever.
        raise RuntimeError("the model raised StopIteration") from error


def _vectors(value: Any) -> Any:
    """Convert an array of float32 to vectors, and any other array or tensor to lists."""
    value = from_array(value)
    return value if type(value) is Vector else _plain(value)


def _plain(value: Any) -> Any:
    """Convert an array or tensor to lists."""
    return value.tolist() if hasattr(value, "tolist") else value
