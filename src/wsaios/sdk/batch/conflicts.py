"""Keep a batch run from overwriting files that belong to another batch, the ledger or the user."""

import os
from collections.abc import Callable, Iterable
from itertools import count
from pathlib import Path
from typing import Final

from wsaios.inference.serving.identity import changes
from wsaios.kernel.codec.text import listed
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.ids import decode, encode
from wsaios.kernel.message import joined, option
from wsaios.kernel.states import State
from wsaios.kernel.task import MODEL, Batch, BatchState
from wsaios.kernel.views import BatchView
from wsaios.ledger.location import files_of
from wsaios.scheduler.service.records import RecordService
from wsaios.sdk.batch.input_file import STANDARD_INPUT
from wsaios.sdk.batch.plan import BatchPlan
from wsaios.sdk.batch.result_files import errors_beside
from wsaios.sdk.batch.written_files import has_written, is_unedited


def _any_of(*names: str) -> str:
    return joined(", ", map(option, names[:-1])) + " or " + option(names[-1])


_OUT: Final = option("out")
_FRESH: Final = option("fresh", value=True)
_SEALED: Final = "sealed"
_ROW_CONTENT: Final = ("digest", "attachments")
_META_LABELS: Final = (
    ("digest", "the content of the input"),
    ("reading", "how the input is read"),
    ("map", option("mapping")),
    ("id", option("id_column")),
    ("handler", _any_of("handler", "model")),
    ("limit", option("limit")),
    ("lane", option("lane")),
    ("batch_size", option("batch_size")),
    ("max_attempts", option("max_attempts")),
    ("way", _any_of("then", "buffer", "overflow")),
    ("template", "the prompt template"),
    ("then_prompts", option("then_prompt")),
    ("attach", option("attach")),
    ("attachments", "the attached files"),
    ("system", option("system")),
    ("params", option("params")),
    ("schema", option("schema")),
    ("labels", option("labels")),
    ("cheap", _any_of("cheap_model", "agreement", "confidence")),
    ("models", "the model's settings"),
)


async def updates_out(plan: BatchPlan, batches: Iterable[BatchView], records: RecordService) -> bool:
    """Return whether the plan updates the output files of an earlier version of its input.

    `batches` are those of the ledger, newest first.

    Raises:
        InvalidInput: it would, but the files are no longer as they were written.
    """
    out = str(plan.paths.results)
    writers = [batch for batch in batches if batch.state == _SEALED and batch.meta.get("out") == out]
    if not plan.reuses or not writers:
        return False
    earlier = writers[0]
    if earlier.meta.get("key") == plan.key:
        # The update has begun, but the files may have been edited since.
        if not (writers[1:] and earlier.definition.reuse) or await has_written(records, decode(earlier.id, "batch")):
            return False
        earlier = writers[1]
    elif not _differs_only_in_rows(earlier, plan):
        return False
    for path in plan.paths.existing():
        if not await is_unedited(records, path):
            reason = f"{path} may have been edited since {earlier.id} wrote it, so it is not updated"
            raise InvalidInput(_OUT, f"{reason}; move it away, or " + _hint(plan))
    return True


def refuse_foreign(plan: BatchPlan, batches: Iterable[BatchView]) -> None:
    """Check that no other batch owns the plan's output files; `batches` are those of the ledger, newest first.

    Raises:
        InvalidInput: another batch has this output file; the error says how that batch differs.
    """
    if plan.request.fresh:
        return
    mine = {str(plan.paths.results), str(plan.paths.errors)}
    for batch in batches:
        shared = mine & _files(batch) if batch.state == _SEALED else None
        if shared:
            if batch.meta.get("key") != plan.key and not _is_false_start(plan, batch, shared):
                name = plan.request.out if str(plan.paths.results) in shared else plan.paths.errors
                raise InvalidInput(_OUT, f"{name} belongs to " + describe_other(batch, plan) + "; " + _hint(plan))
            return


def refuse_ledger(plan: BatchPlan, ledger: Path | None) -> None:
    """Check that no output file is one of the ledger's files, which even `fresh` must not replace.

    Raises:
        InvalidInput: names the file.
    """
    if ledger is None:
        return
    for path in (plan.paths.results, plan.paths.errors):
        if path in files_of(ledger):
            hint = "name another " + _OUT + ", or another " + option("ledger")
            raise InvalidInput(_OUT, f"{path} is a file of the ledger; " + hint)


def refuse_unknown(plan: BatchPlan, existing: Iterable[Path]) -> None:
    """Refuse to replace `existing` output files that no batch of this ledger wrote, unless `fresh` is given.

    Raises:
        InvalidInput: names the file.
    """
    for path in existing:
        if not plan.request.fresh:
            reason = f"{path} exists, and no batch of this ledger is known to have written it"
            raise InvalidInput(_OUT, f"{reason}; " + _hint(plan))


def unless_outdated(plan: BatchPlan, found: Batch | None, note: Callable[[str], None]) -> Batch | None:
    """Return the batch with the plan's key, or None if its results must not be reused. Reports changes to `note`.

    After a change to a handler's source or a server's address, the batch continues only with its own output file. That
    allows fixing a bug and resuming, while a new file never gets old results. The same holds for a batch that an
    earlier release started without columns that are sent now.
    """
    if found is None or found.state != BatchState.SEALED or plan.request.fresh:
        return found
    if unsent := [name for name in plan.sent_columns if name not in found.meta.get("sent_columns", ())]:
        what = f"an earlier release started {encode(found.id, 'batch')} without sending {listed(unsent)}"
        if not owns_out(plan, found):
            note(f"{what}, so its results are not reused")
            return None
        plan.warn(f"{what}, and it stays that way for all its rows; use " + _FRESH + " to ask again")
    changed = changes(found.meta.get("revisions", {}), plan.revisions)
    if not changed:
        return found
    what = f"{' and '.join(changed)} changed after {encode(found.id, 'batch')} started"
    if owns_out(plan, found):
        note(f"{what}; rows that have finished keep their results (use " + _FRESH + " to run them again)")
        return found
    note(f"{what}, so its results are not reused")
    return None


def owns_out(plan: BatchPlan, batch: Batch | None) -> bool:
    """Return whether the batch was submitted with the same output files as the plan."""
    return batch is not None and plan.files is not None and batch.meta.get("out") == str(plan.paths.results)


def _hint(plan: BatchPlan) -> str:
    out = Path(plan.request.out)
    names = (out.with_name(f"{out.stem}-{number}{out.suffix}") for number in count(2))
    free = next(name for name in names if not (os.path.lexists(name) or os.path.lexists(errors_beside(name))))
    return "name another " + _OUT + f", such as {free}, or add " + _FRESH + " to start over and replace it"


def _is_false_start(plan: BatchPlan, batch: BatchView, files: Iterable[str]) -> bool:
    """Return whether a model's batch has produced nothing, as after a misspelt name, so that nothing can be lost."""
    idle = not batch.ended.get(State.SUCCEEDED.word) and not any(Path(file).exists() for file in files)
    return idle and bool(plan.models.served) and "models" in batch.meta


def _differs_only_in_rows(batch: BatchView, plan: BatchPlan) -> bool:
    """Return whether a batch read the same path with the same options, and asked the same servers."""
    mine, theirs = plan.meta(), batch.meta
    names = ["input", *(name for name, _ in _META_LABELS if name not in _ROW_CONTENT)]
    models = {name: revision for name, revision in plan.revisions.items() if name.startswith(MODEL)}
    same = all(theirs.get(name) == mine.get(name) for name in names)
    return same and mine["input"] != STANDARD_INPUT and not changes(theirs.get("revisions", {}), models)


def _files(batch: BatchView) -> set[str]:
    out = batch.meta.get("out")
    return {out, str(errors_beside(Path(out)))} if isinstance(out, str) and out else set()


def describe_other(writer: BatchView, plan: BatchPlan) -> str:
    """Name a batch and its input, and say how it differs from the plan."""
    mine, theirs = plan.meta(), writer.meta
    differences = [label for name, label in _META_LABELS if theirs.get(name) != mine.get(name)]
    source = Path(str(theirs.get("input", "another file")))
    where = f"{writer.id} of {source.name if source.parent == plan.file.path.parent else source}"
    return f"{where}, which differs in " + (joined(", ", differences) or "its version")
