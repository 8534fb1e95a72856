"""`map` on a scheduler in this process, which gets the functions and models that a call names and it lacks."""

from collections import Counter
from collections.abc import Mapping
from typing import Any
from weakref import WeakKeyDictionary

from msgspec.structs import replace

from wsaios.batches.hosts.driver import BatchListener, Rows
from wsaios.batches.map.job import MapJob
from wsaios.batches.map.options import MapCall
from wsaios.batches.plan.planner import BatchPlan, handler_options
from wsaios.config.file import Config
from wsaios.inference.ocr_model import OCR_MODEL
from wsaios.inference.serving.handler import ServedModel
from wsaios.kernel.errors import NotPossible
from wsaios.kernel.tasks.task import MODEL, Batch
from wsaios.registry.registry import Registry
from wsaios.scheduler.api.call_rules import batch_key_of
from wsaios.scheduler.requests import AnsweredRequests, BatchLookUp, BatchResume, PutBlob, Request, StoredTextsOf
from wsaios.scheduler.service.submit import SubmitService
from wsaios.sdk.hosts.shared import SharedHost
from wsaios.sdk.operations import Operations
from wsaios.sdk.subtasks import Subtasks


class _Added:
    """The handlers that `map` has added to one registry.

    Attributes:
        handlers: The registered function of each, and the settings from which it was made.
        users: The number of calls in progress that use each.
    """

    def __init__(self) -> None:
        self.handlers: dict[str, tuple[object, object]] = {}
        self.users: Counter[str] = Counter()


_ADDED: WeakKeyDictionary[Registry, _Added] = WeakKeyDictionary()


class InProcessHost(SharedHost):
    """A started `Scheduler` that owns its ledger. Use it on that scheduler's event loop."""

    def __init__(
        self, scheduler: Operations, registry: Registry, submissions: SubmitService, subtasks: Subtasks
    ) -> None:
        super().__init__(scheduler)
        self._registry = registry
        self._submissions = submissions
        self._subtasks = subtasks
        self._tenant = subtasks.tenant()
        self._added = _ADDED.setdefault(registry, _Added())
        self._own: list[str] = []
        self._used: list[str] = []
        self._plan: BatchPlan

    async def map(self, data: object, options: Mapping[str, Any]) -> Any:
        """Return the rows with their results. Added handlers stay registered, so that a paused batch can continue."""
        try:
            return await super().map(data, options)
        finally:
            self._added.users.subtract(self._used)

    async def ask[A](self, request: Request[A], /) -> A:
        """Return the answer to a request. A tenant's handler has its own batches and attachments."""
        own: Any = request
        if self._tenant and isinstance(request, BatchLookUp | BatchResume):
            own = replace(own, key=batch_key_of(self._tenant, own.key))
        elif self._tenant and isinstance(request, PutBlob | AnsweredRequests | StoredTextsOf):
            own = replace(own, tenant=self._tenant)
        if isinstance(request, BatchResume) and request.options is not None:
            own = replace(own, options=self._subtasks.with_parent(request.options))
        answer: A = await super().ask(own)
        return answer

    async def release(self, batch: Batch, listener: BatchListener) -> None:
        """Add the handlers of a resumed batch, which has its new caps by now, and undo a pause."""
        await self._add_handlers()
        await super().release(batch, listener)

    async def _prepare(self, job: MapJob) -> BatchPlan:
        self._plan = await super()._prepare(job)
        return self._plan

    async def submit(self, handler: str, rows: Rows, options: dict[str, Any], key: str, meta: dict[str, Any]) -> Batch:
        """Accept the batch, with the options that ``batch run`` would set on its handler."""
        await self._add_handlers()
        options = self._subtasks.options(options | self._row_options)
        key = batch_key_of(self._tenant, key) if self._tenant else key
        counted = self._subtasks.rows(options, rows())
        return await self._submissions.submit_many(handler, counted, options, keep=True, key=key, meta=meta)

    def _sibling(self) -> InProcessHost:
        return InProcessHost(self._operations, self._registry, self._submissions, self._subtasks)

    def _adds(self, name: str, call: MapCall) -> bool:
        if name == MODEL + OCR_MODEL:
            return False  # the scheduler adds it when asked to describe it
        registry = self._registry
        can_be_made = name in call.functions or name.startswith(MODEL) or ":" in name
        is_free = name not in registry.specs and registry.runs_locally(name)
        if can_be_made and (is_free or self._is_added(name)):
            self._own.append(name)
            return True
        return False

    def _is_added(self, name: str) -> bool:
        """Return whether the registry's handler of this name is still the one that `map` added."""
        handler = self._registry.handlers.get(name)
        added = self._added.handlers.get(name)
        return handler is not None and added is not None and handler.function is added[0]

    def _config(self) -> Config:
        return self._registry.models.config

    def _served_models(self) -> Mapping[str, ServedModel]:
        return self._registry.models.served

    async def _add_handlers(self) -> None:
        while self._own:
            name = self._own.pop()
            self._add(name)
            self._added.users[name] += 1
            self._used.append(name)
            if name.startswith(MODEL) and (model := self._registry.models.served.get(name.removeprefix(MODEL))):
                await model.pool.load()

    def _add(self, name: str) -> None:
        plan = self._plan
        registry = self._registry
        (handler,) = (planned for planned in plan.registry.handlers if planned.name == name)
        size: int | None = plan.registry.specs[name].batch_size
        lane = self._row_options.get("lane") if name == plan.request.callee else None
        function = handler.function
        options = handler_options(plan, name)
        # A local model's revision changes with its weights.
        source: object = function
        if isinstance(function, ServedModel):
            size = function.stated_batch_size
            source = function.config, plan.revisions.get(name), function.backend.key_function
        settings = (source, options, size, lane)
        if self._is_added(name) and self._added.handlers[name][1] == settings:
            return
        if self._added.users[name] > 0:
            raise NotPossible("change", name, "in use by another call of map", "wait for that call, or use a new name")
        registry.handlers.put_back(name, None)
        if isinstance(function, ServedModel):
            registry.models.retire(function.name)
            function = registry.models.add(function.name, function.config, function.backend.key_function)
            registry.install_model(function, options, lane=lane, batch_size=size, implicit=True)
        else:
            size_if_batched = size if handler.batched else None
            lane = lane or handler.lane
            registry.add_handler(name, function, options, lane=lane, batch_size=size_if_batched, implicit=True)
        self._added.handlers[name] = function, settings
