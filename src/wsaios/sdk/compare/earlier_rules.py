"""Recognize an unfinished comparison that was begun before today's rules for reading an input.

Its further rounds must have the same rows as its first ones, or it would not find those, and its cap would start again.
See `wsaios.batches.plan.earlier_rules` for a single batch.
"""

from collections.abc import Iterable

from wsaios.batches.costs.changes import differences
from wsaios.batches.plan.planner import BatchPlan
from wsaios.kernel.reports.views import BatchView
from wsaios.tables.source import has_earlier_rules


def may_be_left_over(batch: BatchView) -> bool:
    """Return whether a batch has the earlier rules, and may be the round at which a comparison has stopped.

    A round that has finished may still have used up the cap.
    """
    is_round = ("sample" in batch.meta or "fold_of" in batch.meta) and "out" not in batch.meta
    has_cap = batch.definition.max_cost is not None
    return is_round and has_earlier_rules(batch.meta) and (has_cap or not batch.finished)


def rounds_among(batches: Iterable[BatchView], plan: BatchPlan) -> list[BatchView]:
    """Return the batches that are rounds or folds of a candidate, given the plan of its whole sample."""
    meta = plan.meta()

    def is_round(batch: BatchView) -> bool:
        if plan.request.folds is not None:
            return batch.meta.get("fold_of") == plan.key
        if differences(meta, batch.meta) not in ([], ["sample"]) or plan.keys_with is None:
            return False
        # Unlike a sample of `map`, a round has a key of its own.
        return batch.meta.get("key") != plan.keys_with({"sample": batch.meta.get("sample")})[0]

    return list(filter(is_round, batches))
