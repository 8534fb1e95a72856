"""The settings that ``wsaios tune`` searches, their score, and the search."""

import math
from collections.abc import Callable, Mapping
from statistics import fmean
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from wsaios.definitions.ordering import given
from wsaios.kernel.errors import InvalidInput
from wsaios.kernel.policy import Ordering
from wsaios.scheduler.search.standalone import Search
from wsaios.simulation.figures import ALL, Figures, result
from wsaios.simulation.replay import Replay, ReplaySettings
from wsaios.simulation.trace import S, Trace

MEASURES: Final[dict[str, Callable[[Figures], float]]] = {
    "mean": lambda of_class: of_class.completion_s.mean,
    "p95": lambda of_class: of_class.completion_s.p95,
    "p99": lambda of_class: of_class.completion_s.p99,
    "slowdown": lambda of_class: of_class.slowdown.mean,
    "missed": lambda of_class: of_class.deadlines - of_class.deadlines_met,
}
_AGEING: Final = {
    "priority": ("point_s", 0.05),
    "balanced": ("age_s", 10.0),
    "response": ("age_s", 10.0),
    "resource": ("age_s", 10.0),
    "deadline": ("horizon_s", 4.0),
}
"""Each policy's ageing parameter, and its smallest value in mean service times."""
_AGEING_STEPS: Final = 6
_AGEING_FACTOR: Final = 4
_ASKS_PER_TRIAL: Final = 5


class Candidate(msgspec.Struct, frozen=True):
    """One combination of settings. `parameters` has the policy's, as ``NAME=VALUE``."""

    policy: str
    parameters: tuple[str, ...]
    slots: int
    batch_sizes: tuple[tuple[str, int], ...]


class Outcome(msgspec.Struct, frozen=True):
    """The figures of one replay, per class. A lower `score` is better."""

    measure: float
    score: float
    classes: list[Figures]


class Objective(msgspec.Struct, frozen=True):
    """What to minimize: score = the `measure` of the class `grade` × slots ^ `slot_price`."""

    measure: str = "mean"
    grade: str = ALL
    slot_price: float = 1.0

    def replay(self, trace: Trace, ordering: Ordering, setting: ReplaySettings) -> Outcome:
        """Replay a trace that has requests of the class, and score it."""
        classes = result("", trace, Replay(trace, ordering, setting).run(), setting).classes
        # A trace with only one class has only the figures of all requests.
        value = MEASURES[self.measure](
            next((of_class for of_class in classes if of_class.grade == self.grade), classes[0])
        )
        # Slots must keep their price when the measure reaches zero.
        positive = value + 1 if self.measure == "missed" else max(value, 1 / S)
        return Outcome(value, positive * setting.all_slots**self.slot_price, classes)


class Space:
    """The candidates for a trace. Everything else in `ordering` and `setting` stays as it is."""

    def __init__(
        self, trace: Trace, ordering: Ordering, setting: ReplaySettings, slots: range, batch_sizes: Mapping[str, int]
    ) -> None:
        self._ordering = ordering
        self._setting = setting
        self._largest = batch_sizes
        self._service_s = fmean(job.service_us for job in trace.jobs) / S
        exponents = {f"batch {handler}": (0, (rows - 1).bit_length()) for handler, rows in batch_sizes.items()}
        ranges = {"ageing": (0, _AGEING_STEPS - 1), "slots": (slots[0], slots[-1]), **exponents}
        self.dimensions: dict[str, Any] = {
            "policy": ["fcfs", *_AGEING],
            **{name: {"low": low, "high": high, "step": 1} for name, (low, high) in ranges.items()},
        }

    def candidate(self, point: Mapping[str, Any]) -> Candidate:
        """Convert one value of each dimension to settings. Ageing and batch sizes are exponents."""
        parameters: tuple[str, ...] = ()
        if point["policy"] in _AGEING:
            name, least = _AGEING[point["policy"]]
            seconds = min(max(self._service_s * least * _AGEING_FACTOR ** point["ageing"], 0.001), 900_000)
            parameters = (f"{name}={float(f'{seconds:.2g}'):g}",)
        sizes = {handler: min(2 ** point[f"batch {handler}"], rows) for handler, rows in self._largest.items()}
        return Candidate(point["policy"], parameters, point["slots"], tuple(sizes.items()))

    def settings(self, candidate: Candidate) -> tuple[Ordering, ReplaySettings]:
        """Return the current settings with the candidate's changes."""
        sizes = {**self._setting.batch_sizes, **dict(candidate.batch_sizes)}
        return (
            replace(self._ordering, policy=given(candidate.policy, list(candidate.parameters))),
            replace(self._setting, slots=candidate.slots, batch_sizes=sizes),
        )


def explore(
    space: Space, search: Search, trials: int, replay: Callable[[Candidate], Outcome]
) -> dict[Candidate, Outcome]:
    """Replay up to `trials` different candidates that `search` chooses among the space's dimensions."""
    tried: dict[Candidate, Outcome] = {}
    # Several points can be one candidate, since fcfs has no ageing, and a small space runs out of candidates.
    for _ in range(trials * _ASKS_PER_TRIAL):
        candidate = space.candidate(point := search.ask())
        if candidate not in tried:
            tried[candidate] = replay(candidate)
        search.tell(point, -math.log(tried[candidate].score))
        if len(tried) == trials:
            break
    return tried


def halves(trace: Trace) -> tuple[Trace, Trace]:
    """Split a trace into its earlier and its later requests.

    Raises:
        InvalidInput: the trace has dependencies or only one request.
    """
    middle = len(trace.jobs) // 2
    if trace.linked:
        raise InvalidInput("TRACE", "a workflow has no independent halves; compare policies with `wsaios simulate`")
    if not middle:
        raise InvalidInput("TRACE", "needs at least two requests: one half to tune on, and one to check the result")
    return replace(trace, jobs=trace.jobs[:middle]), replace(trace, jobs=trace.jobs[middle:])
