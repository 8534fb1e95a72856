"""The instances of one model: loaded on demand, shared by all callers, and replaced after a crash."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial

from wsaios.config.sections.models import ModelConfig
from wsaios.inference.backend import Instance
from wsaios.inference.endpoints.failover import Warn
from wsaios.inference.memory_budget import MemoryBudget
from wsaios.kernel.errors import ModelUnavailable
from wsaios.kernel.models.model_kinds import LANGUAGE_MODEL, ModelKind
from wsaios.kernel.ports.model import ModelInput, ModelOutput
from wsaios.system.shielding import shielded

Create = Callable[[int], Awaitable[Instance]]
"""Takes the index of an instance, and returns a model that is not loaded."""


class Pool:
    """Answers with `config.pool_size` instances. A call goes to the least busy, which loads if necessary.

    Attributes:
        size_mib: The memory of one instance, as configured or as measured by its first load; 0 if unknown.
    """

    def __init__(self, name: str, config: ModelConfig, create: Create, budget: MemoryBudget, warn: Warn) -> None:
        self.name = name
        self.budget = budget
        self.warn = warn
        self.size_mib = config.memory_mib or 0
        self._instances = [_Member(self, partial(create, index)) for index in range(config.pool_size)]

    @property
    def loaded(self) -> int:
        """The number of instances that are ready for a call."""
        return sum(instance.ready for instance in self._instances)

    async def load(self) -> None:
        """Load the instances that are not loaded. Concurrent callers share one attempt, which outlives them.

        Raises:
            ModelUnavailable, UnknownHandler: it cannot be loaded or imported; the next call tries again.
        """
        # One at a time: only the first has to download the model and to measure it.
        for instance in self._instances:
            async with instance:
                pass

    async def unload(self) -> None:
        """Unload every instance, or abandon loading it. A failure is logged."""
        await asyncio.gather(*(instance.unload() for instance in self._instances))

    async def answer(
        self,
        inputs: Sequence[ModelInput],
        kind: ModelKind = LANGUAGE_MODEL,
        on_piece: Callable[[int, str], bool] | None = None,
    ) -> Sequence[ModelOutput | Exception]:
        """Return the output that this kind of model computes for each input. `on_piece` gets a preview of each text."""
        model = None
        try:
            async with self.use() as model:
                if on_piece is not None:
                    return await model.generate_with_preview(inputs, on_piece)
                outputs: Sequence[ModelOutput | Exception] = await getattr(model, kind.method)(inputs)
                return outputs
        except Exception as error:
            if model is not None:
                raise
            # If a failed load were raised, the engine would bisect the rows and load again for each half.
            return [error] * len(inputs)

    def use(self) -> AbstractAsyncContextManager[Instance]:
        """Lend the least busy instance for a block, after loading it if necessary."""
        if len(self._instances) == 1:
            return self._instances[0]
        least_busy = min(self._instances, key=lambda instance: (instance.calls, not instance.ready))
        return least_busy  # noqa: RET504  # mypy would infer the lambda's argument from the return type

    def check_fit(self) -> None:
        """Raise `ModelUnavailable` if the instances do not fit into the budget together."""
        need_mib = self.size_mib * len(self._instances)
        limit_mib = self.budget.limit_mib
        if limit_mib is not None and need_mib > limit_mib:
            reason = f"it needs {need_mib} MiB with pool_size {len(self._instances)}"
            raise ModelUnavailable(self.name, f"{reason}, but model_pool.memory_mib is {limit_mib}")


class _Member:
    """One instance. As a context manager, it lends the loaded model for a call."""

    def __init__(self, pool: Pool, create: Callable[[], Awaitable[Instance]]) -> None:
        self.calls = 0
        self.used_s = 0.0
        self._pool = pool
        self._create = create
        self._model: Instance | None = None
        self._loading: asyncio.Task[Instance] | None = None
        self._evicting: asyncio.Task[None] | None = None
        self._idle = asyncio.Event()

    @property
    def ready(self) -> bool:
        model = self._model
        return model is not None and self._evicting is None and not model.crashed

    async def __aenter__(self) -> Instance:
        while self._evicting is not None:
            await shielded(self._evicting)
        self.calls += 1
        if self._model is not None and not self._model.crashed:
            return self._model
        if self._loading is None or self._loading.done():
            self._loading = asyncio.create_task(self._load())
            # Its callers may all have been cancelled by the time it fails.
            self._loading.add_done_callback(lambda task: task.cancelled() or task.exception())
        try:
            return await shielded(self._loading)
        except BaseException:
            await self.__aexit__()
            raise

    async def __aexit__(self, *_: object) -> None:
        self.calls -= 1
        self.used_s = time.monotonic()
        if not self.calls:
            self._idle.set()

    def evict(self) -> asyncio.Future[None]:
        if self._evicting is None:
            self._evicting = asyncio.create_task(self._evict())
        return self._evicting

    async def unload(self) -> None:
        for task in (self._loading, self._evicting):
            if task is not None and task.cancel():
                await asyncio.wait([task])
        self._evicting = None
        await self._drop()
        self._pool.budget.release(self)

    async def _load(self) -> Instance:
        pool = self._pool
        try:
            await self._drop()
            pool.check_fit()
            await pool.budget.reserve(self, pool.size_mib)
            model = await self._create()
            await model.load()
            self._model = model
            if model.memory_mib is not None and (size_mib := pool.size_mib or model.memory_mib):
                pool.size_mib = size_mib
                pool.check_fit()
                pool.budget.record(self, size_mib)
        except BaseException:
            await self._drop()
            pool.budget.release(self)
            raise
        return model

    async def _evict(self) -> None:
        if self._loading is not None:
            await asyncio.wait([self._loading])
        while self.calls:
            self._idle = asyncio.Event()
            await self._idle.wait()
        await self._drop()
        self._pool.budget.release(self)
        self._evicting = None

    async def _drop(self) -> None:
        # The finished task refers to the model too, and would keep its weights in memory.
        if self._loading is not None and self._loading.done():
            self._loading = None
        model = self._model
        self._model = None
        try:
            if model is not None:
                await model.unload()
        except Exception as error:  # noqa: BLE001  # user code
            reason = f"{type(error).__name__}: {error}"
            self._pool.warn("a model could not be unloaded", model=self._pool.name, reason=reason)
