"""Tell the user what a batch's cheap model is doing, since no row finishes while it answers."""

from collections.abc import Callable

from wsaios.kernel.models.cascade import CascadeView
from wsaios.kernel.reports.views import BatchView


class CascadeProgress:
    """Notes each new phase, and each further tenth of the rows that the cheap model has answered.

    Attributes:
        view: The latest state; None if the batch has no cheap model.
    """

    def __init__(self, note: Callable[[str], None]) -> None:
        self._note = note
        self._seen: tuple[str, int] | None = None
        self.view: CascadeView | None = None

    @property
    def asked(self) -> int:
        """The rows that the cheap model is done with."""
        return 0 if self.view is None else self.view.asked

    def report(self, batch: BatchView) -> None:
        """Note what has changed."""
        view = self.view = batch.cascade
        if view is None or batch.finished or view.phase == "starting":
            return
        state = view.phase, 10 * view.asked // batch.rows if view.phase == "scoring" else 0
        if view.phase == "learning":
            state = view.phase, (view.trained // 100).bit_length()
        if state != self._seen:
            self._seen = state
            self._note(_describe(view, batch.rows))


def _describe(view: CascadeView, rows: int) -> str:
    match view.phase:
        case "pilot":
            return f"trying {view.cheap_model} on a few rows"
        case "learning":
            so_far = f"; {view.trained:,} answers so far" if view.trained else ""
            return f"training a classifier on the vectors of {view.cheap_model}{so_far}"
        case "scoring":
            who = "the classifier" if view.trained else view.cheap_model
            return f"{who} has answered {view.asked:,} of {rows:,} rows"
        case "sampling":
            return "comparing the two models on a random sample"
        case _ if view.abandoned:
            return f"not using {view.cheap_model}, because {view.abandoned}"
        case _:
            return f"the sample has decided which answers of {view.cheap_model} to keep"
