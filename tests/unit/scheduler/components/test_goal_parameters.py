"""The observed means for each value of a parameter."""

import pytest

from wsaios import GoalQueue
from wsaios.cli.goal.views import setting_lines
from wsaios.kernel.goals.cycle import Cycle
from wsaios.kernel.goals.goal import GoalOptions
from wsaios.kernel.goals.parameters import tried_parameters
from wsaios.kernel.goals.report import tried_settings


def means(dimension, trials, direction="up"):
    strategy = {"actions": ["write"], "params": {"x": dimension, "constant": 1}}
    scored = [(Cycle(actions=["write"], params={"x": value, "constant": 1}), score) for value, score in trials]
    (parameter,) = tried_parameters(GoalOptions(direction=direction, strategies=[strategy]), scored)
    return parameter.values


def test_choices_come_best_first_and_untried_ones_last():
    rows = means(["untried", "poor", "good"], [("poor", 9), ("good", 1), ("good", 3)], "down")
    assert [(row.value, row.trials, row.score) for row in rows] == [
        ("good", 2, 2),
        ("poor", 1, 9),
        ("untried", 0, None),
    ]
    assert [row.interval for row in rows] == [pytest.approx((-10.706, 14.706)), None, None]


@pytest.mark.parametrize("count, quantile", [(4, 3.182), (12, 2.201), (30, 2.045), (200, 1.972)])
def test_the_interval_is_that_of_students_t(count, quantile):
    row, _ = means(["a", "b"], [("a", -1), ("a", 1)] * (count // 2))
    assert row.interval[1] == pytest.approx(quantile / (count - 1) ** 0.5, rel=0.002)


@pytest.mark.parametrize("dimension", [[0.0, 4.0], {"low": 0.0, "high": 4.0}])
def test_scores_of_zero_or_one_get_wilsons_interval(dimension):
    never, *_, once = means(dimension, [(0.0, 0)] * 20 + [(4.0, 0)] * 19 + [(4.0, 1)])
    assert never.interval == pytest.approx((0, 0.1611), abs=1e-4)
    assert once.interval == pytest.approx((0.0089, 0.2361), abs=1e-4)


def test_a_count_that_is_zero_or_one_for_only_one_value_is_no_share():
    _, low = means(["a", "b"], [("a", 0), ("a", 1), ("b", 7)])
    assert low.interval == pytest.approx((-5.853, 6.853))


@pytest.mark.parametrize(
    "dimension, values, expected",
    [
        ({"low": 0.0, "high": 4.0}, [0.0, 1.0, 4.0], {(0, 1): 1, (1, 2): 1, (2, 3): 0, (3, 4): 1}),
        ({"low": 1, "high": 20}, [5, 6, 20], {(1, 5): 1, (6, 10): 1, (11, 15): 0, (16, 20): 1}),
        ({"low": 1.0, "high": 16.0, "log": True}, [3.0], {(1, 2): 0, (2, 4): 1, (4, 8): 0, (8, 16): 0}),
        ({"low": 0.0, "high": 1.0}, [4.0], {(0, 1): 0, (1, 2): 0, (2, 3): 0, (3, 4): 1}),
        ({"low": 0.1, "high": 0.3, "step": 0.1}, [0.1 + 0.2, 0.3], {0.1: 0, 0.2: 0, 0.3: 2}),
        ([30, 10], [30], {10: 0, 30: 1}),
    ],
)
def test_numbers_are_listed_in_order_or_fall_into_ranges(dimension, values, expected):
    rows = means(dimension, [(value, 1) for value in values])
    assert [(row.range or row.value, row.trials) for row in rows] == list(expected.items())


def test_values_of_different_types_stay_apart():
    values = [1, True, "1", None, {"a": [1]}]
    assert [row.trials for row in means(values, [(value, 0) for value in values])] == [1] * 5


def test_a_report_leaves_out_failed_cycles_and_says_that_it_takes_the_metric_for_a_count():
    goals = GoalQueue()
    goal = goals.get(goals.add("Count", metric="total"))
    cycles = [
        Cycle(number=1, params={"x": "a"}, before=10, value=11),
        Cycle(number=2, params={"x": "b"}, before=11, value=16),
        Cycle(number=3, params={"x": "b"}, before=16, error="failed"),
    ]
    tried = tried_settings(goal, cycles)
    assert [(row.value, row.trials, row.score) for row in tried.parameters[0].values] == [("b", 1, 5), ("a", 1, 1)]
    assert "set cumulative=False" in "\n".join(setting_lines(goal, tried))


@pytest.mark.parametrize("sampler, used, left_out", [("bandit", 200, 50), ("thompson", 300, 0)])
def test_a_report_counts_the_scores_that_it_leaves_out(sampler, used, left_out):
    goals = GoalQueue()
    strategies = [{"actions": ["show"], "params": {"x": ["old", "new", "untried"]}}]
    goal = goals.get(goals.add("Click", metric="clicked", cumulative=False, sampler=sampler, strategies=strategies))
    cycles = [
        Cycle(number=number, actions=["show"], params={"x": value}, value=number % 2)
        for number, value in enumerate(["removed"] * 50 + ["old"] * 50 + ["new"] * 200, start=1)
    ]
    tried = tried_settings(goal, cycles)
    rows = {row.value: row for row in tried.parameters[0].values}
    assert (rows["old"].trials, rows["old"].left_out, rows["untried"].left_out) == (50 - left_out, left_out, 0)
    assert (tried.running_mean[0], tried.running_mean[-1]) == ((3, 2 / 3), (300, 0.5))
    shown = "\n".join(setting_lines(goal, tried))
    assert f"use {used} of 300 stored scores" in shown
    assert ("thompson" in shown) == bool(left_out)


@pytest.mark.parametrize("calls, mark", [({"unpriced": 1}, "at least 0.5"), ({"estimated": 1}, "about 0.5")])
def test_a_mean_cost_is_marked_if_that_of_any_trial_is(calls, mark):
    goals = GoalQueue()
    goal = goals.get(goals.add("Write", metric="result", strategies=[{"actions": ["write"]}]))
    cycles = [Cycle(number=1, actions=["write"], value=1, cost=1), Cycle(number=2, actions=["write"], value=1, **calls)]
    assert mark in "\n".join(setting_lines(goal, tried_settings(goal, cycles)))
