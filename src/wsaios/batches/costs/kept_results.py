"""Decide whether a new batch keeps the results that its functions have given in the same job."""

import asyncio
from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Any

import msgspec
from msgspec.structs import replace

from wsaios.batches.costs.changes import QUESTION, differences, functions_of
from wsaios.batches.costs.function_changes import ChangeFinder, Changes, called_models
from wsaios.batches.plan.planner import BatchPlan
from wsaios.batches.results.reader import Ask
from wsaios.batches.rows.reader import entries
from wsaios.inference.serving.identity import changes
from wsaios.kernel.reports.views import BatchView
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import MODEL
from wsaios.scheduler.requests import AnsweredRequests
from wsaios.scheduler.service.reuse.forecast import PART_ROWS, NumberedRequest
from wsaios.scheduler.service.reuse.function_rows import function_request


class KeptResults(msgspec.Struct, frozen=True):
    """The results that a new batch takes from the `earlier` one, and from those whose results that has kept.

    Attributes:
        changes: How the functions differ from those that gave the results.
        change: The same in words; empty if they are unchanged.
    """

    earlier: BatchView
    changes: Changes
    change: str

    @property
    def scope(self) -> str:
        """The `function_scope` of the results."""
        return str(self.earlier.meta["function_scope"])

    def meta(self) -> dict[str, Any]:
        """Return what the new batch records of them."""
        models = called_models(self.earlier.meta)
        return {"function_scope": self.scope, "earlier_models": models, "files_from": self.earlier.id}


async def results_to_keep(
    plan: BatchPlan, earlier: BatchView, finder: ChangeFinder, *, is_mixed: bool = False
) -> KeptResults | None:
    """Return what the plan can keep of the batch that was last run in its job; None if nothing.

    `is_mixed` says that this batch has results of other code than it records.
    """
    if not plan.indexes_functions or plan.request.overwrites or plan.request.reuse is False:
        return None
    meta = earlier.meta
    # A batch that ran on a scheduler of release 0.16.0 may have a scope, but nothing in the index.
    is_indexed = "function_scope" in meta and ("indexed_functions" in meta or "earlier_models" in meta)
    if not is_indexed or not is_same_job(plan, meta):
        return None
    found = await finder.since(earlier, with_models=True)
    found = replace(found, models=found.models + found.mixed_models)
    causes = found.causes()
    if is_mixed and not causes:
        causes.append(f"the code or server of {min(functions_of(meta))}")
    change = f"{' and '.join(causes)} changed after the first rows of {earlier.id} ran" if causes else ""
    if change and not earlier.ended.get(State.SUCCEEDED.word) and "earlier_models" not in meta:
        return None  # there is no result to choose about
    return KeptResults(earlier, found, change)


def is_same_job(plan: BatchPlan, meta: Mapping[str, Any]) -> bool:
    """Return whether a batch passed the same columns to the same handlers, and for a command, of the same input."""
    stages = [meta.get("handler"), *(stage["handler"] for stage in meta.get("way") or ())]
    if stages != list(plan.request.stages) or meta.get("map") != dict(plan.intake.mapping.pairs):
        return False
    if (model := plan.request.model) is not None:
        # With new answers from this model, a later function would run on every row again.
        served = {name: revision for name, revision in plan.revisions.items() if name.endswith(MODEL + model)}
        is_asked_alike = QUESTION.isdisjoint(differences(plan.meta(), meta)) and not changes(meta["revisions"], served)
        if not (plan.reuses and is_asked_alike):
            return False
    return "out" not in meta if plan.files is None else plan.has_input(meta.get("input"))


async def count_kept_rows(plan: BatchPlan, scope: str, ask: Ask) -> int:
    """Return for how many rows the plan's first function has a result in this `function_scope`."""
    requests = _numbered_requests(plan, scope)
    count = 0
    while part := await asyncio.to_thread(list, islice(requests, PART_ROWS)):
        count += len(await ask(AnsweredRequests(plan.request.callee, part)))
    return count


def _numbered_requests(plan: BatchPlan, scope: str) -> Iterator[NumberedRequest]:
    seen = Counter[str]()
    for entry in entries(plan.table.rows(), plan.intake):
        if not entry.failure:
            request = function_request(scope, entry.arguments, plan.file_digest(entry.number))
            yield request, seen[request.digest]
            seen[request.digest] += 1
