"""Rewards and estimates against a plain model."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from wsaios import ParamOptimizer
from wsaios.kernel.goals.cycle import Cycle
from wsaios.kernel.goals.goal import GoalOptions

NUMBERS = st.integers(-50, 50).map(float)
AMOUNTS = st.integers(0, 5)
OPTIONS = st.builds(
    GoalOptions,
    direction=st.sampled_from(["up", "down"]),
    weight=st.integers(1, 3),
    cumulative=st.booleans(),
    time_weight=AMOUNTS,
    token_weight=AMOUNTS,
    cost_weight=AMOUNTS,
)
CYCLES = st.builds(
    Cycle, strategy=st.sampled_from("abc"), before=NUMBERS, value=NUMBERS, seconds=AMOUNTS, tokens=AMOUNTS, cost=AMOUNTS
)


def estimate(cycles, options, baseline=0.0):
    return ParamOptimizer().estimate(cycles, options, baseline)


# Seven cycles are too few for drift to be detected.
@settings(max_examples=60, derandomize=True, deadline=None)
@given(st.lists(CYCLES, max_size=7), OPTIONS, NUMBERS)
def test_an_estimate_is_the_discounted_mean_of_change_minus_time_tokens_and_cost(cycles, options, baseline):
    found = estimate(cycles, options, baseline)
    model = {}
    for age, cycle in enumerate(reversed(cycles)):
        change = cycle.value - (cycle.before if options.cumulative else baseline)
        reward = options.weight * (change if options.direction == "up" else -change)
        reward -= options.time_weight * cycle.seconds + options.token_weight * cycle.tokens
        reward -= options.cost_weight * cycle.cost
        assert cycle.reward == reward
        model.setdefault(cycle.strategy, []).append((2 ** (-age / 30), reward))
    means = {name: sum(w * r for w, r in each) / sum(w for w, _ in each) for name, each in model.items()}
    assert {each.strategy: each.reward for each in found} == pytest.approx(means, abs=1e-9)
    assert [each.reward for each in found] == sorted((each.reward for each in found), reverse=True)


@settings(max_examples=30, derandomize=True, deadline=None)
@given(st.lists(CYCLES, min_size=1, max_size=7), OPTIONS)
def test_a_setting_that_only_failed_is_the_worst(cycles, options):
    assert estimate([*cycles, Cycle(strategy="broken", error="failed")], options)[-1].strategy == "broken"


def history(effects, *, cumulative):
    cycles, value = [], 0.0
    for number, (name, effect) in enumerate(effects):
        before, value = value, effect + value * cumulative
        cycles.append(Cycle(number=number, strategy=name, before=before, value=value))
    return cycles


@pytest.mark.parametrize("cumulative", [True, False])
def test_whether_a_metric_accumulates_is_inferred_from_repeats(cumulative):
    effects = {"a": 5, "b": 3, "c": -2}
    found = estimate(history([(name, effects[name]) for name in "aacbacb"], cumulative=cumulative), GoalOptions())
    assert {each.strategy: each.reward for each in found} == pytest.approx(effects)


@pytest.mark.parametrize("outliers, kept", [(2, {"a", "b"}), (3, {"a"})])
def test_three_outliers_in_a_row_discard_the_earlier_measurements(outliers, kept):
    cycles = history([("b", 3), *[("a", 5)] * 20, *[("a", 1)] * outliers], cumulative=True)
    assert {each.strategy for each in estimate(cycles, GoalOptions())} == kept


@pytest.mark.parametrize(
    "marks, kept",
    [("11111000", 8), ("1" * 60 + "000", 63), ("11111" + "011" * 10 + "00000", 40), ("1" * 30 + "0000", 4)],
)
def test_equal_marks_in_a_row_discard_the_others_only_if_chance_cannot_explain_them(marks, kept):
    cycles = history([("a", int(mark)) for mark in marks], cumulative=False)
    assert len(estimate(cycles, GoalOptions(cumulative=False))[0].trials) == kept
