"""What a goal knows about the settings that it has tried."""

from typing import Any

import msgspec


class TriedSetting(msgspec.Struct, frozen=True):
    """A strategy with a value for each parameter, and its recent cycles.

    Attributes:
        trials: How many of its cycles the search counts.
        failed: How many of those failed.
        interrupted: How many more were left out, because an outage or the goal's budget ended them.
        score: The mean of the metric in the trials that succeeded, or of its change if the metric is cumulative.
        cost: The mean cost of a trial.
        is_best: Whether it is the goal's best setting.
        seconds: The mean run time of a trial.
    """

    actions: list[str]
    workflow: str
    params: dict[str, Any]
    trials: int
    failed: int
    interrupted: int
    score: float | None
    cost: float | None
    is_best: bool
    seconds: float | None = None


class TriedSettings(msgspec.Struct, frozen=True):
    """The settings that inform a goal's search.

    Attributes:
        settings: Ordered by estimated reward, the best first.
        changed_at: The cycle from which the rewards differed so much that earlier cycles no longer count, or None.
        outweighed: The setting with the best score, if only the weight of cost keeps it from being the best setting.
        slower: A setting with a better score than the best setting, which has beaten it by its time.
        measured_once: Whether the score of the best setting comes from a single trial.
    """

    settings: list[TriedSetting]
    changed_at: int | None = None
    outweighed: TriedSetting | None = None
    slower: TriedSetting | None = None
    measured_once: bool = False
