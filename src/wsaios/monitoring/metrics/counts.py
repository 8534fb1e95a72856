"""`Counts`: the recorder that keeps a scheduler's counters and histograms.

They are plain numbers, because prometheus-client's own take a lock for each observation, which would slow short tasks.
"""

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Sequence
from itertools import chain
from operator import attrgetter
from typing import Final

import msgspec

from wsaios.kernel.costs.usage import BY_TENANT, NOTHING, Spend, Subtotal
from wsaios.kernel.ports.events import Effects
from wsaios.kernel.states import State

BOUNDS_S: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 900, 3600)
RUN_BOUNDS_S: Final = (0.1, 0.5, 1, 2.5, 5, 10, 30, 60, 300, 900, 1800, 3600, 7200, 21_600, 86_400, 604_800)
MAX_HANDLERS: Final = 100
MAX_WORKFLOWS: Final = 100
OTHER: Final = "(other)"
"""The label of all handlers after the first `MAX_HANDLERS`, and likewise of workflows."""
_RUNNING: Final = int(State.RUNNING)
_handler_and_state: Final = attrgetter("handler", "outcome.state")
_decode_subtotal: Final = msgspec.json.Decoder(Subtotal).decode


class Histogram:
    """Counts durations by the first of `bounds_s` that they do not exceed. The last count is for longer ones."""

    def __init__(self, bounds_s: Sequence[float] = BOUNDS_S) -> None:
        self.bounds_s = bounds_s
        self._bounds_us = tuple(round(bound * 1e6) for bound in bounds_s)
        self.counts = [0] * (len(bounds_s) + 1)
        self.sum_us = 0

    def observe(self, durations_us: Sequence[int]) -> None:
        """Add durations."""
        counts = self.counts
        for duration_us in durations_us:
            counts[bisect_left(self._bounds_us, duration_us)] += 1
        self.sum_us += sum(durations_us)


class Counts:
    """Sums up commits.

    Attributes:
        outcomes: The finished tasks by handler label and state.
        waits: How long attempts waited between being ready and starting, by lane.
        spent: The tokens and cost by handler label.
        runs: The finished runs by workflow label and state.
        run_durations: How long runs took from their start to their first end, by workflow label.
    """

    def __init__(self) -> None:
        self.outcomes: dict[str, Counter[int]] = {}
        self.waits: dict[str, Histogram] = defaultdict(Histogram)
        self.commits = Histogram()
        self.spent: dict[str, Spend] = {}
        self._subtotals: dict[tuple[str, str], tuple[str, Spend]] = {}
        self._day = 0
        self.runs: dict[str, Counter[int]] = {}
        self.run_durations: dict[str, Histogram] = {}

    def committed(self, effects: Effects, seconds: float | None) -> None:
        """Record a commit."""
        if seconds is not None:
            self.commits.observe([round(seconds * 1e6)])
        if effects.closed:
            for (handler, state), tasks in Counter(map(_handler_and_state, effects.closed)).items():
                self.outcomes[self.label(handler)][state] += tasks
        if effects.works:
            self._started(effects)
        for run in effects.runs:
            label = self.workflow_label(run.short_name)
            self.runs[label][run.state] += 1
            # The time of a retried run would include the wait for someone to retry it.
            if not run.tries:
                self.run_durations[label].observe([max(0, run.ended_us - run.created_us)])
        for record in effects.commit.records:
            if record.collection == BY_TENANT and record.value is not None:
                self._used(record.key, _decode_subtotal(record.value))

    def label(self, handler: str) -> str:
        """Return the label under which a handler is counted, and start its counts at 0."""
        label = handler if handler in self.outcomes or len(self.outcomes) < MAX_HANDLERS else OTHER
        if label not in self.outcomes:
            self.outcomes[label] = Counter()
        return label

    def workflow_label(self, workflow: str) -> str:
        """Return the label under which a workflow is counted, and start its counts at 0."""
        label = workflow if workflow in self.runs or len(self.runs) < MAX_WORKFLOWS else OTHER
        if label not in self.runs:
            self.runs[label] = Counter()
            self.run_durations[label] = Histogram(RUN_BOUNDS_S)
        return label

    def _started(self, effects: Effects) -> None:
        lanes = {attempt.task: work.lane for work in effects.works for attempt in work.attempts}
        waits_us: dict[str, list[int]] = defaultdict(list)
        for task in chain(effects.commit.accepted, effects.commit.updated, effects.commit.replayed):
            if task.state == _RUNNING and task.id in lanes and len(history := task.body.history) > 1:
                wait_us = history[-1][1] - history[-2][1]
                # A client on another machine may have a clock that is ahead.
                waits_us[lanes.pop(task.id)].append(wait_us if wait_us > 0 else 0)  # noqa: FURB136  # faster than max
        for lane, durations_us in waits_us.items():
            self.waits[lane].observe(durations_us)

    def _used(self, key: str, subtotal: Subtotal) -> None:
        """Add the growth of a subtotal. The core overwrites it with its running sum, until it opens another key."""
        if subtotal.day != self._day:
            self._subtotals = {}
            self._day = subtotal.day
        group = (subtotal.tenant, subtotal.handler)
        now = subtotal.spend
        known_key, before = self._subtotals.get(group, (key, NOTHING))
        before = before if known_key == key else NOTHING
        self._subtotals[group] = key, now
        label = self.label(subtotal.handler)
        self.spent[label] = self.spent.get(label, NOTHING) + Spend(
            input_tokens=now.input_tokens - before.input_tokens,
            output_tokens=now.output_tokens - before.output_tokens,
            tokens=now.tokens - before.tokens,
            nanocost=now.nanocost - before.nanocost,
            cached_input_tokens=now.cached_input_tokens - before.cached_input_tokens,
            cache_write_tokens=now.cache_write_tokens - before.cache_write_tokens,
            reasoning_tokens=now.reasoning_tokens - before.reasoning_tokens,
            estimated=now.estimated - before.estimated,
        )
