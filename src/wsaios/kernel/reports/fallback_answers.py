"""Count, in a batch's metadata, the answers that fallback models have given in degraded mode."""

from collections.abc import Iterable, Mapping
from typing import Any

import msgspec

from wsaios.kernel.reports.views import amount
from wsaios.kernel.storage.batch_meta import Meta
from wsaios.kernel.tasks.task import MODEL


class FallbackAnswers(msgspec.Struct, frozen=True):
    """How many of a batch's rows, or of their parts, a `fallback` has answered in place of a `model`."""

    model: str
    fallback: str
    rows: int

    def warning(self, unit: str = "row") -> str:
        """Return the line for a summary."""
        answered = f"the fallback {self.fallback} answered {amount(self.rows, unit)} in place of {self.model}"
        return f"warning: in degraded mode, {answered}"

    def advice(self, how: str) -> str:
        """Return the line that says `how` to replace these answers."""
        return f"to ask {self.model} for those: when the alert has resolved, {how}; its own answers are reused"


def count_fallback_answer(meta: Meta, model: str, fallback: str) -> None:
    """Record one answer."""
    by_model = meta.get("answered_by_fallbacks", {})
    counts = by_model.get(model, {})
    meta["answered_by_fallbacks"] = by_model | {model: counts | {fallback: counts.get(fallback, 0) + 1}}


def fallback_answers(meta: Mapping[str, Any]) -> tuple[FallbackAnswers, ...]:
    """Return what a batch has recorded."""
    return tuple(
        FallbackAnswers(model, fallback, rows)
        for model, counts in meta.get("answered_by_fallbacks", {}).items()
        for fallback, rows in counts.items()
    )


def without_fallback(handlers: Iterable[str], fallbacks: Iterable[FallbackAnswers]) -> list[str]:
    """Return the handlers for which no fallback has answered."""
    replaced = {MODEL + answers.model for answers in fallbacks}
    return [handler for handler in handlers if handler not in replaced]
