"""Choose the earlier results that a call of `map` keeps. It has no results file by which to find them."""

from typing import Final

from wsaios.batches.costs.function_changes import ChangeFinder, Changes
from wsaios.batches.costs.history import sealed_batches
from wsaios.batches.costs.kept_results import KeptResults, is_same_job, results_to_keep
from wsaios.batches.plan.identity import STATE
from wsaios.batches.plan.planner import BatchPlan
from wsaios.batches.results.reader import Ask
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.message import option

MAX_CODE_FILES: Final = 100
"""Of a function that has read more files, an edited one may well be the data of a single row."""


async def kept_by_map(plan: BatchPlan, ask: Ask, finder: ChangeFinder) -> KeptResults | None:
    """Return the results of the last call with the same handlers, unless their code has changed.

    Raises:
        InvalidInput: something has changed that may or may not be code, and no option says what to do.
    """
    alike = (view async for view in sealed_batches(ask, plan.request.callee) if "function_scope" in view.meta)
    earlier = await anext((view async for view in alike if is_same_job(plan, view.meta)), None)
    kept = None if earlier is None else await results_to_keep(plan, earlier, finder)
    if kept is None or _has_other_code(kept.changes):
        return None
    if kept.change and not plan.request.resume:
        keep = "pass " + option("resume", value=True) + " to keep the finished rows and run only the others"
        rerun = option("fresh", value=True) + " to run all rows again"
        raise InvalidInput(option("handler"), f"{kept.change}; " + keep + ", or " + rerun)
    return kept


def _has_other_code(changes: Changes) -> bool:
    """Return whether it is clear that all rows have to run again. A library's object may differ by chance."""
    has_other_source = any(not revision.startswith(STATE) for revision in changes.revisions.values())
    return has_other_source or bool(changes.models) or (bool(changes.files) and changes.file_count <= MAX_CODE_FILES)
