"""The batches that a run replaces, and their deletion with the option `delete_earlier`.

They are the finished batches with the same input path, sheet, output, result column and tenant. A batch that another
input shares is left alone, and so are those of cross-validation and OCR. Nothing is deleted after a trial, or if a
fallback model answered. Being killed meanwhile is safe, since the new batch has a copy of every answer that it reused.

Unfinished batches stay too, until they are cancelled. The JSON of a dry run has `delete_earlier`, which maps each batch
to its number of answers, or is null if the ledger can't be read.
"""

import hashlib
from collections.abc import Callable, Iterable
from typing import Final

from wsaios.batches.hosts.driver import CommandHost
from wsaios.batches.plan.planner import BatchPlan
from wsaios.batches.run.batch_marks import BatchMarks
from wsaios.batches.run.summary import Summary
from wsaios.kernel.errors import NotPossible, UnknownBatch, WsaiosError
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.message import option
from wsaios.kernel.reports.views import BatchView
from wsaios.kernel.tasks.task import Batch
from wsaios.registry.working_dir import ledger_flag
from wsaios.scheduler.requests import BatchDelete, BatchStatusOf

_OPTION: Final = option("delete_earlier", value=True)


def is_of_job(plan: BatchPlan, view: BatchView) -> bool:
    """Return whether a batch was submitted for the plan's input and results file.

    A batch of another `sheet` has other rows, and one with another `into` answers another question, even if all go
    through one temporary file.
    """
    return (
        view.meta.get("input") == str(plan.file.path)
        and view.meta.get("out") == str(plan.paths.results)
        and (view.meta.get("reading") or {}).get("sheet") == plan.request.reading.sheet
        and view.meta.get("into") == plan.request.into
    )


def job_id(plan: BatchPlan) -> str:
    """Return a digest of what `is_of_job` compares."""
    job = (str(plan.file.path), str(plan.paths.results), plan.request.reading.sheet, plan.request.into)
    return hashlib.sha256(ascii(job).encode()).hexdigest()[:16]


async def release_shared(plan: BatchPlan, own: Batch, summary: Summary, marks: BatchMarks) -> None:
    """Let other jobs delete the batches that they shared with this one, if its run has replaced them."""
    if plan.request.delete_earlier and not _why_not_replaced(plan, summary):
        await marks.mark_replaced(job_id(plan), own.id)


def batches_to_delete(plan: BatchPlan, own: Batch, batches: Iterable[BatchView]) -> list[BatchView]:
    """Return those of the `batches` that the run replaces. Its `own` may have been submitted for other paths."""
    if not plan.request.delete_earlier:
        return []
    own_id = encode(own.id, "batch")
    return [view for view in batches if is_of_job(plan, view) and view.tenant == own.tenant and view.id != own_id]


async def delete_replaced(
    plan: BatchPlan,
    own: Batch,
    summary: Summary,
    batches: list[BatchView],
    scheduler: CommandHost,
    *,
    ledger: str,
    note: Callable[[str], None],
) -> None:
    """Delete the finished `batches` if the run has wholly replaced them. A failure only gives a warning.

    The batch `own` has a copy of each answer that it has reused, so it loses nothing, even if this is interrupted.
    """
    if reason := _why_not_replaced(plan, summary):
        plan.warn(_OPTION + f" deletes nothing, because {reason}")
        return
    marks = BatchMarks(scheduler)
    deleted = 0
    for view in _without_needed_calls(batches, own, summary, note):
        batch_id = decode(view.id, "batch")
        try:
            if await marks.is_shared(batch_id):
                command = f"wsaios batch delete {view.id}" + ledger_flag(ledger)
                note(f"kept {view.id}, which another input also uses; to delete it anyway: " + command)
            elif not view.finished and (await scheduler.ask(BatchStatusOf(batch_id))).paused:
                command = f"wsaios batch cancel {view.id}" + ledger_flag(ledger)
                problem = f"cannot delete {view.id}: it is unfinished and paused"
                plan.warn(f"{problem}; cancel it, and the next run will delete it: " + command)
            else:
                await scheduler.ask(BatchDelete(batch_id, replaced_by=own.id))
                deleted += 1
        except UnknownBatch:  # it was deleted during the run
            continue
        except NotPossible as error:
            plan.warn(str(error))
        except WsaiosError as error:
            plan.warn(_OPTION + f" has stopped at {view.id}: {error}")
            break
    if deleted:
        note(f"deleted {_earlier_batches(deleted)}")


def _without_needed_calls(
    batches: list[BatchView], own: Batch, summary: Summary, note: Callable[[str], None]
) -> list[BatchView]:
    """Leave out the batches with model calls if the run has kept a function's rows, since it has no copy of those."""
    keeps_rows = "earlier_models" in own.meta and summary.reused > 0
    unneeded = [view for view in batches if not (keeps_rows and view.meta.get("called_models"))]
    if needed := len(batches) - len(unneeded):
        kept = f"kept {_earlier_batches(needed)} with the model calls of rows that didn't run again"
        note(f"{kept}; a run with " + option("overwrite", value=True) + " deletes them")
    return unneeded


def _earlier_batches(count: int) -> str:
    return f"{count:,} earlier {'batch' if count == 1 else 'batches'}"


def _why_not_replaced(plan: BatchPlan, summary: Summary) -> str:
    """Return why a run that has written its files does not replace earlier ones, or else an empty text."""
    for name in ("sample", "limit"):
        if getattr(plan.request, name) is not None:
            return "the run has " + option(name)
    if summary.stopped is not None:
        return "the run has stopped"
    if summary.unsuccessful > plan.request.allowed_failures(summary.rows):
        return "not all rows have succeeded" if plan.request.max_failed is None else "too many rows have failed"
    if summary.fallbacks:
        return "a fallback has answered in place of the model"
    if summary.out != str(plan.paths.results):
        return f"{plan.paths.results} was not replaced"
    return ""
