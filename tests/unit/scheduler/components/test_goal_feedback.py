"""The options, the metric and the search of a goal with feedback."""

from collections import Counter
from random import Random

import pytest

from wsaios import GoalQueue, StateStore, errors
from wsaios.kernel.goals.cycle import Cycle
from wsaios.kernel.goals.fitness import score
from wsaios.kernel.goals.goal import GoalOptions
from wsaios.kernel.goals.memory.recent import informative, remembered
from wsaios.kernel.goals.space import setting_key, strategy_of
from wsaios.kernel.ports.search import Question
from wsaios.scheduler.core.goals.metric import Metric
from wsaios.scheduler.expressions import Cel
from wsaios.scheduler.search.suggest import suggest

OPTIONS = GoalOptions(metric="feedback.rank", feedback=True)


@pytest.mark.parametrize(
    "options, cause",
    [
        ({"settle_s": 1}, "settle_s: cannot be combined"),
        ({"confirm": 1, "target": 1}, "confirm: cannot be combined"),
        ({"cumulative": True}, "cumulative: cannot be combined"),
        ({"metric": None}, "needs a metric that reads"),
        ({"metric": "result.feedback.rank"}, "needs a metric that reads"),
        ({"metric": "feedback.rank.mean"}, "as feedback.NAME"),
        ({"metric": "feedback.rank + state.x"}, "cannot read the state"),
        ({"metric": "feedback.rank + 1.0", "feedback": False}, "without the option"),
    ],
)
def test_an_option_that_cannot_work_is_refused(options, cause):
    with pytest.raises(errors.InvalidInput, match=cause):
        GoalQueue(expressions=Cel()).add("Rank", **{"metric": "feedback.rank", "feedback": True, **options})


@pytest.mark.parametrize(
    "metric, expected",
    [
        ("feedback.rank / 2 + params.length + usage.tokens", 8.5),
        ("feedback['rank'] * 1e+1 + result.sizes[1] + result['p 95']", 41),
        ("feedback.rank + double(params.length % 2)", 4),
        ("feedback.rank + (has(feedback.sales) ? feedback.sales : 10)", 13),
        ("feedback.rank / size(result.sizes) + result.sizes.size() - 1", 2.5),
        ("feedback.rank + feedback.sales", None),
    ],
)
def test_whole_and_real_numbers_mix_and_a_missing_value_is_no_error(metric, expected):
    compiled = Metric(GoalOptions(metric=metric, feedback=True), StateStore(), Cel())
    inputs = compiled.select({"result": {"sizes": [4, 5], "p 95": 6}})
    assert compiled.score(Cycle(params={"length": 7}, feedback={"rank": 3.0}, inputs=inputs)) == (expected, "")


def test_the_search_uses_the_latest_scores_and_only_failures_that_persist():
    cycles = [Cycle(number=number, feedback={}, value=1.0 if number < 300 else None) for number in range(900)]
    for number in (700, 899):
        cycles[number].error = "failed"
    used = informative(remembered(cycles, OPTIONS), OPTIONS)
    assert [cycle.number for cycle in used] == [*range(100, 300), 899]


@pytest.mark.parametrize("seed", range(3))
def test_a_strategy_without_scores_does_not_starve_the_others(seed):
    rng = Random(seed)
    silent, rated = (strategy_of({"actions": [name], "params": {"tone": [1, 2, 3]}}, name) for name in "ab")
    cycles = []
    for number in range(100):
        estimates = score(informative(cycles, OPTIONS), OPTIONS, 0.0)
        chosen = suggest(Question([silent, rated], estimates, "bandit", 10, awaited=frozenset()), rng)
        cycles.append(Cycle(number=number, strategy=chosen.strategy, params=chosen.params, feedback={}))
        if number >= 5 and cycles[-6].strategy == rated.key:
            cycles[-6].value = cycles[-6].params["tone"]
    counts = Counter((cycle.strategy, cycle.params["tone"]) for cycle in cycles[50:])
    assert counts[rated.key, 3] > 25
    assert any(strategy == silent.key for strategy, _ in counts)


def test_a_setting_without_a_score_does_not_take_all_turns_to_explore():
    rng = Random(1)
    strategy = strategy_of({"actions": ["a"], "params": {"tone": [1, 2, 3]}}, "a")
    cycles = [Cycle(number=tone, strategy=strategy.key, params={"tone": tone}, value=tone) for tone in (1, 2)]
    awaited = frozenset([setting_key(strategy.key, {"tone": 3})])
    question = Question([strategy], score(cycles, OPTIONS, 0.0), "random", 10, awaited=awaited)
    assert {suggest(question, rng).params["tone"] for _ in range(100)} == {1, 2, 3}
