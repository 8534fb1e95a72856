"""Find out what has changed about a plan's handlers since an earlier batch began.

This is the one comparison by which ``batch run`` and `map` continue a batch, or keep its functions' results.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final, Protocol

import msgspec

from wsaios.batches.costs.files_read import files_read, name_of
from wsaios.batches.plan.planner import BatchPlan
from wsaios.engines.invoke.code.read_files import paths_of
from wsaios.inference.serving.identity import changes, has_moved
from wsaios.kernel.batches.reuse import WRITTEN
from wsaios.kernel.reports.views import BatchView
from wsaios.kernel.tasks.task import Batch
from wsaios.scheduler.requests import Request

_NAMED_FILES: Final = 5


class HandlerHost(Protocol):
    """The part of a `Host` that knows the present handlers."""

    async def ask[A](self, request: Request[A], /) -> A:
        """Return the answer to a request."""

    async def current_models(self, plan: BatchPlan, handlers: Sequence[str]) -> dict[str, str]:
        """Return the `model_and_server` of each handler that has one."""

    async def edited_files(self, files: dict[str, str]) -> list[str]:
        """Return those of these files that now have another digest."""


class Changes(msgspec.Struct, frozen=True):
    """How the handlers differ from those of a batch.

    Attributes:
        before: The batch's `earlier_revisions`.
        revisions: The present ones that differ from those.
        files: The edited ones among the `file_count` files that its functions have read, apart from the input.
        models: The models that its functions have called, and that would now be other ones.
        mixed_models: Those that have given only some of the answers.
    """

    before: dict[str, str]
    revisions: dict[str, str]
    files: list[str]
    file_count: int
    models: list[str]
    mixed_models: list[str]

    @property
    def named_files(self) -> list[str]:
        """The first few of `files`, and the number of the others."""
        others = len(self.files) - _NAMED_FILES
        return self.files if others <= 1 else [*self.files[:_NAMED_FILES], f"{others:,} other files"]

    def causes(self) -> list[str]:
        """Describe each change, as in "the source of job:ask"."""
        models = (f"the model or server of {handler}" for handler in self.models)
        return [*self.named_files, *changes(self.before, self.revisions), *models]


class ChangeFinder:
    """Compares a plan with batches. It checks the files of each batch once, since there may be one for every row."""

    def __init__(self, plan: BatchPlan, host: HandlerHost) -> None:
        self._plan = plan
        self._host = host
        self._checked_files: dict[str, tuple[list[str], int]] = {}

    async def since(self, batch: Batch | BatchView, *, with_models: bool = False) -> Changes:
        """Return what has changed since a batch began. Comparing the models that it has called may take the network."""
        plan = self._plan
        before = earlier_revisions(plan, batch.meta)
        revisions = {name: now for name, now in plan.revisions.items() if before.get(name, now) != now}
        called = called_models(batch.meta) if with_models else {}
        current = await self._host.current_models(plan, sorted(called)) if called else {}
        models = [handler for handler, model in current.items() if model and model not in called[handler]]
        mixed = [handler for handler, model in current.items() if model in called[handler] and len(called[handler]) > 1]
        name = name_of(batch)
        if name not in self._checked_files:
            self._checked_files[name] = await self._check_files(batch)
        return Changes(before, revisions, *self._checked_files[name], models, mixed)

    async def _check_files(self, batch: Batch | BatchView) -> tuple[list[str], int]:
        opened = await files_read(self._host.ask, batch)
        files = {name: digest for name, digest in opened.items() if digest != WRITTEN}
        edited = await self._host.edited_files(files) if files else []
        return [name for name in edited if not any(map(self._plan.has_input, paths_of(name)))], len(files)


def called_models(meta: Mapping[str, Any]) -> dict[str, list[str]]:
    """Return, by handler, each `model_and_server` that a batch's functions have called, also for the rows it kept."""
    own = meta.get("called_models", {})
    earlier = meta.get("earlier_models", {})
    return {handler: sorted({*own.get(handler, ()), *earlier.get(handler, ())}) for handler in own | earlier}


def earlier_revisions(plan: BatchPlan, meta: Mapping[str, Any]) -> dict[str, str]:
    """Return a batch's revisions, without those that differ from the plan's only because of where it was planned."""
    is_same_request = plan.shared_key is not None and meta.get("shared_key") == plan.shared_key
    return {
        name: revision
        for name, revision in meta.get("revisions", {}).items()
        if not (is_same_request and has_moved(revision, plan.revisions.get(name, "")))
    }
