"""Carry the tokens and cost of a call from its handler to its outcomes."""

from collections.abc import Mapping, Sequence

from wsaios.kernel.batches.answer_index import Origin
from wsaios.kernel.costs.usage import NOTHING, Charge, Spend, shares
from wsaios.kernel.ports.engine import Ended
from wsaios.kernel.ports.model import ModelOutput

UsedByRows = dict[tuple[int, ...], Mapping[str, float]]
"""The latest amounts from `Context.used`, by the task ids of the call. A split micro-batch makes several calls."""


class Metered:
    """A handler's result or exception for one row, together with how its answer ended and where it came from."""

    __slots__ = ("origin", "spend", "value")

    def __init__(self, value: object, spend: Spend | None, origin: Origin | None = None) -> None:
        self.value = value
        self.spend = spend
        self.origin = origin


def label_notes(output: ModelOutput) -> Spend | None:
    """Return the margin and the warning of an embedding model's label, or None if it has neither."""
    if output.margin is None and not output.label_warning:
        return None
    return Spend(margin=output.margin, label_warning=output.label_warning)


def add_used(ended: Sequence[Ended], used: UsedByRows) -> None:
    """Add each row's share of the reported amounts to its outcome."""
    by_task: dict[int, Spend] = {}
    for tasks, amounts in used.items():
        for task, share in zip(tasks, shares(amounts, len(tasks)), strict=True):
            by_task[task] = by_task.get(task, NOTHING) + share
    for end in ended:
        if end.task in by_task:
            end.spend = by_task[end.task]


def add_charges(ended: Sequence[Ended], charges: Mapping[int, Sequence[Charge]]) -> None:
    """Add the requests that a model got for each task to its outcome."""
    for end in ended:
        end.charges = tuple(charges.get(end.task, ()))
        for charge in end.charges:
            end.spend = charge.spend() if end.spend is None else end.spend + charge.spend()
