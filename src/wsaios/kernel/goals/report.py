"""Summarise a goal's cycles by setting, as its search sees them."""

from collections.abc import Iterable, Sequence
from statistics import fmean
from typing import Final

import msgspec

from wsaios.kernel.goals.cycle import Cycle, recent
from wsaios.kernel.goals.fitness import is_cumulative, score
from wsaios.kernel.goals.goal import GoalOptions, GoalView
from wsaios.kernel.goals.interruptions import excused
from wsaios.kernel.goals.settings import TriedSetting, TriedSettings
from wsaios.kernel.goals.space import setting_key

REPORTED_CYCLES: Final = 1000
"""How many of the latest cycles to read for a report. That is more than the search uses, to reach past an outage."""


def tried_settings(goal: GoalView, cycles: Iterable[Cycle]) -> TriedSettings:
    """Return the settings of a goal's latest cycles, which are given oldest first."""
    options = msgspec.convert(goal["options"], GoalOptions)
    # `score` writes into the cycles. Its baseline shifts all rewards alike, so any value of the metric will do.
    since = goal.get("metric_since", 0)
    window = [msgspec.structs.replace(cycle) for cycle in recent([cycle for cycle in cycles if cycle.number > since])]
    baseline = next((cycle.value for cycle in window if cycle.value is not None), None)
    estimates = score(window, options, baseline)
    left_out = excused(window)
    counted = {number for estimate in estimates for number in estimate.trials} - left_out
    is_changed = any(cycle.number not in counted and cycle.number not in left_out for cycle in window)
    changed_at = min(counted) if is_changed else None
    rewards = {setting_key(estimate.strategy, estimate.params): estimate.reward for estimate in estimates}
    by_setting: dict[bytes, list[Cycle]] = {key: [] for key in rewards}
    for cycle in window:
        if cycle.number >= (changed_at or 0):
            by_setting.setdefault(setting_key(cycle.strategy, cycle.params), []).append(cycle)
    cumulative = is_cumulative(window, options)
    settings = {key: _summary(goal, own, left_out, cumulative=cumulative) for key, own in by_setting.items()}
    rated = [(settings[key], reward) for key, reward in rewards.items()]
    return TriedSettings(list(settings.values()), changed_at, _outweighed(rated, options))


def _summary(goal: GoalView, cycles: Sequence[Cycle], left_out: set[int], *, cumulative: bool) -> TriedSetting:
    first = cycles[0]
    best = goal["best"]
    trials = [cycle for cycle in cycles if cycle.number not in left_out]
    scores = [
        cycle.value - (cycle.before or 0.0) if cumulative else cycle.value
        for cycle in trials
        if cycle.value is not None and not cycle.error
    ]
    setting = first.actions, first.workflow, first.params
    return TriedSetting(
        *setting,
        trials=len(trials),
        failed=sum(bool(cycle.error) for cycle in trials),
        interrupted=len(cycles) - len(trials),
        score=fmean(scores) if scores else None,
        cost=fmean(cycle.cost for cycle in trials) if trials else None,
        is_best=best is not None and setting == (best["actions"], best["workflow"], best["params"]),
    )


def _outweighed(rated: Sequence[tuple[TriedSetting, float]], options: GoalOptions) -> TriedSetting | None:
    """Return the setting with the best score if, without costs, its reward would beat that of the best setting."""
    scored = [(setting, reward) for setting, reward in rated if setting.score is not None]
    best, best_reward = next(((setting, reward) for setting, reward in scored if setting.is_best), (None, 0.0))
    if best is None:
        return None
    top, top_reward = max(scored, key=lambda pair: options.sign * (pair[0].score or 0.0))
    extra_cost = options.cost_weight * ((top.cost or 0.0) - (best.cost or 0.0))
    return top if top.score != best.score and 0 <= best_reward - top_reward < extra_cost else None
