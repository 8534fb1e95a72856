"""Continue an unfinished batch that was submitted before today's rules for reading an input.

A rule that changes the rows gives the same command another key, and one that refuses the input gives it none. The
command would then abandon its batch, with its cap and its rows at a provider. So the input is planned once more without
those rules, and that plan is used if it has the key of an unfinished batch. It only finds the batch and writes the
results: the rows that still run are the stored ones.

A rule takes part by doing nothing if `Table.earlier_rules` is set. Otherwise it raises `InvalidInput`, calls
`Findings.mark_changed`, or adds to `BatchRequest.earlier_options`.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Protocol

from msgspec.structs import replace

from wsaios.batches.plan.options.request import BatchRequest
from wsaios.batches.plan.options.supplied import FindBatches
from wsaios.batches.results.files import Paths
from wsaios.inference.serving.identity import changes
from wsaios.kernel.errors import InvalidInput, WsaiosError
from wsaios.kernel.reports.views import BatchView
from wsaios.tables.source import InputTable, Source, has_earlier_rules


class _Plan(Protocol):
    """What this module needs of a `BatchPlan`."""

    @property
    def table(self) -> InputTable: ...
    @property
    def files(self) -> Paths | None: ...
    @property
    def key(self) -> str: ...
    @property
    def shared_key(self) -> str | None: ...
    @property
    def revisions(self) -> dict[str, str]: ...


def plan_of_unfinished[PlanT: _Plan](
    request: BatchRequest,
    file: Source,
    current: PlanT | None,
    find_batches: FindBatches | None,
    make_plan: Callable[[BatchRequest], PlanT],
) -> tuple[PlanT, str] | None:
    """Return the plan that continues the command's unfinished batch under the earlier rules, and that batch's id.

    `current` is the plan under today's rules, or None if they refuse the input.
    """
    is_unchanged = current is not None and not current.table.is_changed and not request.earlier_options
    if is_unchanged or request.fresh or find_batches is None:
        return None
    batches, left_over = _batches_of_input(request, file, find_batches)
    if not left_over:
        return None
    file.earlier_rules = True
    with suppress(InvalidInput):  # then it is not that batch's command, and today's rules decide
        earlier = make_plan(replace(request, **request.earlier_options))
        plans = [earlier] if current is None else [earlier, current]
        newest = next((batch for batch in batches if any(_is_batch_of(plan, batch) for plan in plans)), None)
        if newest is not None and newest.id in left_over and _continues(earlier, newest):
            return earlier, newest.id
    file.earlier_rules = False
    return None


def _batches_of_input(
    request: BatchRequest, file: Source, find_batches: FindBatches
) -> tuple[list[BatchView], set[str]]:
    """Return the batches of the same handler on the same bytes, newest first, and the ids of those that are left over.

    Those have the earlier rules, and they or their folds are unfinished.
    """
    # A file in the OpenAI Batch format may name its model itself.
    handler = request.callee if request.handler or request.model else ""
    try:
        batches = find_batches(handler)
        digest = file.digest() if batches else ""
    except WsaiosError:  # the run itself reports a ledger or a file that cannot be read
        return [], set()
    own = [batch for batch in batches if batch.meta.get("digest") == digest]
    earlier = (batch for batch in own if has_earlier_rules(batch.meta))
    return own, {batch.id for batch in earlier if not batch.finished or _has_folds_left(batch, batches, request.folds)}


def _has_folds_left(batch: BatchView, batches: list[BatchView], count: int | None) -> bool:
    """Return whether a batch's `count` folds have begun and not all finished. A cap may stop them between two folds."""
    folds = [fold for fold in batches if "fold_of" in fold.meta and fold.meta["fold_of"] == batch.meta.get("key")]
    return bool(folds) and sum(bool(fold.finished) for fold in folds) < (count or 0)


def _is_batch_of(plan: _Plan, batch: BatchView) -> bool:
    has_shared_key = plan.shared_key is not None and batch.meta.get("shared_key") == plan.shared_key
    return has_shared_key or batch.meta.get("key") == plan.key


def _continues(plan: _Plan, batch: BatchView) -> bool:
    """Return whether a plan continues this batch. With other code or another server, only its own file does."""
    if not _is_batch_of(plan, batch):
        return False
    is_own_file = plan.files is not None and batch.meta.get("out") == str(plan.files.results)
    is_edited = batch.meta.get("key") == plan.key and changes(batch.meta.get("revisions", {}), plan.revisions)
    return is_own_file or not is_edited
