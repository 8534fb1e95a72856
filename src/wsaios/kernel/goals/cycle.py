"""The record of one cycle of a goal: a decision, its tasks and its measured result."""

from collections.abc import Iterable
from typing import Any, Final, Literal

import msgspec

CYCLES: Final = "goal.cycles"
"""The record collection of cycles."""
CYCLES_KEPT: Final = 10_000
"""How many of a goal's latest cycles stay in the ledger."""
WINDOW: Final = 200
"""How many of a goal's latest cycles stay in memory and inform its decisions, unless its sampler keeps all."""
MAX_VALUE: Final = 1e100
"""Larger values of a metric could overflow in the optimizer's sums of squares."""
_INTERRUPTED_IN_A_ROW: Final = 50


class Evidence(msgspec.Struct):
    """The estimated reward of a setting at the time of a decision, and the latest cycles that measured it."""

    strategy: str
    params: dict[str, Any]
    reward: float
    cycles: list[int]


class Cycle(msgspec.Struct, kw_only=True):
    """One cycle of a goal.

    Attributes:
        number: Counts the goal's cycles from 1.
        state_version: The revision of the state store when the strategy was chosen.
        rules: The rules that fired.
        notes: What the rules did, and why strategies were left out.
        why: Why this setting was chosen.
        evidence: The best settings known at that time.
        strategy: Identifies the strategy among those of the goal.
        tasks: The ids of its tasks, or of its workflow run.
        before: The metric when the cycle began.
        value: The metric when the cycle ended, or the score from its feedback.
        error: Why the cycle failed or has no measurement; empty if it succeeded.
        interruption: Set if it failed while a service that it called was down or overloaded, or because the goal's
            budget ran out.
        seconds: The run time of its tasks.
        unpriced, estimated: As in `Usage`.
        gain: The weighted change of the metric; positive is better.
        reward: The gain, minus the weighted time, tokens and cost.
        feedback: The values that have been reported for it, or None if its goal takes no feedback.
        inputs: With feedback, the parts of `result` and `results` that the metric reads.
        steps: With feedback, the ids of the tasks of its workflow run.
        score_error: Why it has no score, though all values have been reported.
        zero_replaced_after: How many later cycles had ended when a reported 0 was replaced, as by a late click.
    """

    number: int = 0
    begun_us: int = 0
    ended_us: int = 0
    state_version: int = 0
    rules: list[str] = []
    notes: list[str] = []
    why: str = ""
    evidence: list[Evidence] = []
    strategy: str = ""
    actions: list[str] = []
    workflow: str = ""
    params: dict[str, Any] = {}
    tasks: list[str] = []
    before: float | None = None
    value: float | None = None
    error: str = ""
    interruption: Literal["outage", "budget"] | None = None
    seconds: float = 0.0
    tokens: int = 0
    cost: float = 0.0
    unpriced: int = 0
    estimated: int = 0
    gain: float = 0.0
    reward: float = 0.0
    feedback: dict[str, float] | None = None
    inputs: dict[str, Any] = {}
    steps: list[str] = []
    score_error: str = ""
    zero_replaced_after: int = 0

    @property
    def awaits_feedback(self) -> bool:
        """Whether its work has succeeded, but feedback has not given it a score yet."""
        return self.feedback is not None and self.value is None and not self.error


def recent(cycles: Iterable[Cycle]) -> list[Cycle]:
    """Return the latest `WINDOW` of these cycles, which are ordered oldest first.

    Of a long series of interrupted cycles only the end is kept, so that an outage does not displace the measurements.
    """
    kept: list[Cycle] = []
    in_a_row = 0
    for cycle in cycles:
        kept.append(cycle)
        in_a_row = in_a_row + 1 if cycle.interruption else 0
        if in_a_row > _INTERRUPTED_IN_A_ROW:
            del kept[-_INTERRUPTED_IN_A_ROW - 1]
    return kept[-WINDOW:]


def cycle_key(goal: str, number: int) -> str:
    """Return the key of a cycle's record. A goal's keys sort by number."""
    return f"{goal}/{number:012d}"
