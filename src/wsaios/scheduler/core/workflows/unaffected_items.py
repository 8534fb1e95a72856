"""Finding the `foreach` items that a retry with `keep_steps` need not repeat, although their step runs again."""

from collections import defaultdict
from collections.abc import Container, Iterable

import msgspec

from wsaios.definitions.workflow.element_reads import (
    ElementReads,
    element_reads,
    feeding_steps,
    list_origin,
    origin_step,
)
from wsaios.definitions.workflow.plan import WorkflowPlan
from wsaios.definitions.workflow.prepared import PreparedStep
from wsaios.kernel.expression import Expressions
from wsaios.kernel.workflows.run import WHOLE, StepRow, StepState
from wsaios.scheduler.core.workflows.element_keys import element_keys
from wsaios.scheduler.core.workflows.recovery import state_of


class UnaffectedItems:
    """Finds the items that depend only on results which the retry keeps.

    The steps in `failed` repeat only their unsuccessful items. The steps in `dependents` run again because an earlier
    step does. An item is identified by its index or, if its list may change, by its element key.

    Attributes:
        moving: The steps whose items are identified by their element keys.
    """

    def __init__(self, plan: WorkflowPlan, rows: list[StepRow], *, failed: set[int], dependents: set[int]) -> None:
        self._plan = plan
        self._dependents = dependents
        self._repeated = failed | dependents
        self._lists = {row.number: row.data or "" for row in rows if row.state == StepState.LIST}
        self._keys: dict[int, list[str]] = {}
        # By step, the rows of its items. `find` removes the affected ones.
        self._items: defaultdict[int, list[StepRow]] = defaultdict(list)
        for row in rows:
            if row.item != WHOLE:
                self._items[row.number].append(row)
        # For each step that repeats only some of its items, the repeated steps from which those items come.
        self._upstream: dict[int, set[int]] = {
            number: set() for number in failed - dependents if plan.steps[number].foreach
        }
        self.moving = {row.number for row in rows if row.element_key}

    def find(self, language: Expressions, starts: Container[int]) -> set[tuple[int, int]]:
        """Return the step and the stored index of each unaffected item. The steps in `starts` run again whole."""
        for number in self._plan.order:
            step = self._plan.steps[number]
            if number in starts:
                self._items[number] = []
            elif number in self._dependents and step.foreach:
                self._items[number] = self._unaffected(number, language)
        return {(number, row.item) for number in self._dependents for row in self._items[number]}

    def key_of(self, row: StepRow) -> str | None:
        """Return an item's element key, or None if neither the key nor the step's list is stored."""
        origin = origin_step(self._plan, row.number)
        if row.element_key or origin not in self._lists:
            return row.element_key
        if origin not in self._keys:
            self._keys[origin] = element_keys(msgspec.json.decode(self._lists[origin])["items"])
        return self._keys[origin][row.item]

    def _unaffected(self, number: int, language: Expressions) -> list[StepRow]:
        reads = element_reads(PreparedStep(self._plan.steps[number], language))
        if reads.event or self._repeated_among(reads.whole):
            return []
        by_index = self._repeated_among(reads.same_index)
        filtered = self._repeated_among(reads.in_list)
        # An item of another list, such as a report for each region, may cover all results of a step that is consulted.
        if filtered and not filtered <= feeding_steps(self._plan, number, language):
            return []
        awaited = self._repeated.intersection(self._plan.parents[number]) - by_index - filtered
        # A step that starts over may redo something under the same name, such as a scratch file.
        if not (by_index | filtered | awaited) <= self._upstream.keys():
            return []
        if filtered or not self.moving.isdisjoint({number, *by_index, *awaited}):
            return self._unaffected_by_key(number, reads, by_index | awaited, filtered)
        # A clean-up reads none of the repeated steps. And an index means nothing in a step that it only waits for,
        # unless both iterate over the same list.
        if not by_index or self._with_other_list(number, awaited):
            return []
        self._upstream[number] = by_index | awaited | self._upstream_of(by_index | awaited)
        settled = [{row.item for row in self._settled(source)} for source in by_index | awaited]
        return [row for row in self._items[number] if all(row.item in items for items in settled)]

    def _unaffected_by_key(
        self, number: int, reads: ElementReads, sources: set[int], filtered: set[int]
    ) -> list[StepRow]:
        """Return the unaffected items of a step whose list may change. Each reads one item of every source."""
        # At another index, such an item would have other arguments.
        if reads.uses_index or self._with_other_list(number, (self._plan.index[name] for name in reads.same_index)):
            return []
        unaligned = self._with_other_list(number, sources)
        aligned = sources - unaligned
        upstream = self._upstream_of(aligned | filtered)
        # Waiting for a step from which its elements come adds no dependency.
        if not unaligned <= upstream:
            return []
        self._upstream[number] = aligned | filtered | upstream
        self.moving.add(number)
        settled = [set(map(self.key_of, self._settled(source))) for source in aligned]
        keyed = ((row, self.key_of(row)) for row in self._items[number])
        unaffected = [row for row, key in keyed if key and all(key in keys for keys in settled)]
        # A null that the filter let through may now be a real result, so whether to skip it is decided again.
        return [row for row in unaffected if not filtered or row.state != StepState.SKIPPED]

    def _settled(self, number: int) -> list[StepRow]:
        """Return the items of a step whose results the retry keeps."""
        return [row for row in self._items[number] if state_of(row) in {StepState.SUCCEEDED, StepState.SKIPPED}]

    def _repeated_among(self, names: set[str]) -> set[int]:
        return self._repeated.intersection(self._plan.index[name] for name in names)

    def _upstream_of(self, steps: set[int]) -> set[int]:
        return {source for number in steps for source in self._upstream[number]}

    def _with_other_list(self, number: int, steps: Iterable[int]) -> set[int]:
        return {other for other in steps if list_origin(self._plan, other) != list_origin(self._plan, number)}
