"""The samplers on their own."""

from statistics import median

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from benchmarks.measures.search import share_after_change, trials_to_reach
from wsaios import errors
from wsaios.kernel.goals.space import Range
from wsaios.scheduler.search.standalone import Search

OPTUNA = [pytest.param(name, marks=pytest.mark.slow) for name in ("ga", "tpe")]
SAMPLERS = ["random", "bandit", *OPTUNA]
PARAMETERS = st.sampled_from(
    [
        ({"low": -3, "high": 4}, lambda x: type(x) is int and -3 <= x <= 4),
        ({"low": 1, "high": 20, "step": 6}, lambda x: x in {1, 7, 13, 19}),
        ({"low": 0.1, "high": 0.35, "step": 0.1}, lambda x: x in {0.1, 0.2, 0.3}),
        ({"low": 1, "high": 500, "log": True}, lambda x: type(x) is int and 1 <= x <= 500),
        ({"low": 1e-4, "high": 1, "log": True}, lambda x: type(x) is float and 1e-4 <= x <= 1),
        ({"low": 2.0, "high": 2.0}, lambda x: x == 2),
        ([None, True, 1, {"a": [1]}], lambda x: x in [None, 1, {"a": [1]}]),
        ({"value": [1, 2]}, lambda x: x == [1, 2]),
    ]
)
RESULTS = st.lists(st.sampled_from([None, "never"]) | st.integers(-9, 9), min_size=5, max_size=8)


@pytest.mark.parametrize("sampler", SAMPLERS)
@settings(max_examples=25, derandomize=True, deadline=None)
@given(parameters=st.dictionaries(st.sampled_from("xyz"), PARAMETERS), results=RESULTS)
def test_suggestions_stay_in_the_space_and_the_best_is_a_told_result(sampler, parameters, results):
    search, told = Search({name: each[0] for name, each in parameters.items()}, sampler, size=2, seed=1), {}
    for result in results:
        params = search.ask()
        assert params.keys() == parameters.keys()
        assert all(parameters[name][1](value) for name, value in params.items()), params
        if result != "never":
            search.tell(params, result)
            told.setdefault(repr(params), []).append(result)
    means = {key: sum(good) / len(good) for key, each in told.items() if (good := [x for x in each if x is not None])}
    if not means:
        assert search.best is None
    else:
        assert search.best[1] == pytest.approx(means[repr(search.best[0])])
        assert search.best[1] == pytest.approx(max(means.values())) or any(None in each for each in told.values())


@pytest.mark.parametrize("sampler", SAMPLERS)
def test_nothing_is_repeated_until_everything_was_asked_even_if_results_are_late(sampler):
    search, asked = Search({"x": {"low": 1, "high": 4}, "y": list("abc")}, sampler, size=2, seed=0), []
    for _ in range(12):
        asked.append(search.ask())
        if len(asked) > 3:
            search.tell(asked[-4], asked[-4]["x"])
    assert len({tuple(each.values()) for each in asked}) == 12


@settings(max_examples=60, derandomize=True, deadline=None)
@given(st.integers(1, 4), st.none() | st.floats(-5, 15), st.none() | st.floats(-5, 15))
def test_a_narrowed_range_keeps_exactly_the_values_within_the_bounds(step, low, high):
    low, high = (None if each is None else round(each, 2) for each in (low, high))
    kept = [x for x in range(0, 11, step) if (low is None or x >= low) and (high is None or x <= high)]
    narrowed = Range(0, 10, step).within(low, high)
    assert [x for x in range(-6, 17) if narrowed and narrowed.holds(x)] == kept


def test_a_result_from_outside_the_space_is_refused():
    with pytest.raises(errors.InvalidInput, match="not in the space"):
        Search({"x": [1, 2]}, "random").tell({"x": 3}, 1)


@pytest.mark.parametrize("sampler", OPTUNA)
def test_a_good_setting_is_found_in_half_the_trials_of_random_search(sampler):
    # With 3 good settings among 800, random search needs a median of 165 trials.
    assert median(trials_to_reach(sampler, seed) for seed in range(5)) < 165 / 2


@pytest.mark.parametrize("seed", [0, 1])
def test_the_optimizer_follows_a_change_of_the_best_setting(seed):
    assert share_after_change("bandit", seed, 200) >= 0.7
