"""A goal confirms a setting with further trials, and says how sure it is of its best one."""

import msgspec
import pytest

from tests.integration.scheduler.goals.goal_command import command
from tests.integration.scheduler.goals.goal_helpers import FAST, in_state
from tests.polling import eventually
from wsaios import Scheduler, errors
from wsaios.scheduler.components.goals.queue import GoalQueue

SCORE = {"metric": "result", "target": 0.7, "cumulative": False, "time_weight": 0, **FAST}


def scripted(scheduler, **scores):
    """Register actions that give these scores or errors in turn, for one token each, and return their strategies."""

    def action_of(remaining):
        async def action(context):
            context.used(tokens=1)
            return remaining.pop(0)

        return action

    for name, remaining in scores.items():
        scheduler.add_handler(name, action_of(remaining), max_attempts=1)
    return [{"actions": [name]} for name in scores]


async def test_a_lucky_setting_is_refuted_and_the_confirmed_one_is_the_best(scheduler, ledger):
    strategies = scripted(scheduler, lucky=[9, 0.6, 0.6], steady=[0.7, 1, 0.5])
    goal = scheduler.goals.add("Score", strategies=strategies, confirm=2, **SCORE)
    reached = await in_state(scheduler, goal, "reached")
    assert (reached["cycles"], reached["best"]["actions"], reached["value"]) == (6, ["steady"], 0.75)
    assert "with a mean score of 0.75" in await command(ledger, "show", goal)


@pytest.mark.parametrize("options, cycles", [({}, 12), ({"confirm": 0}, 1), ({"cumulative": None}, 1)])
async def test_a_score_is_confirmed_by_five_trials_by_default(scheduler, options, cycles):
    strategies = scripted(scheduler, ask=[0.9, *[0.6] * 5, *[0.8] * 6])
    goal = scheduler.goals.add("Score", strategies=strategies, **SCORE | options)
    assert (await in_state(scheduler, goal, "reached"))["cycles"] == cycles


def test_the_default_follows_the_other_options_but_a_stored_goal_keeps_its_own():
    queue = GoalQueue()
    goal = queue.add("Score", **SCORE)
    stored = msgspec.to_builtins(queue.find(goal))
    for changes, trials in [({"sampler": "thompson"}, 0), ({"sampler": None}, 5), ({"target": None}, 0)]:
        queue.update(goal, **changes)
        assert queue.find(goal).confirm == trials

    del stored["default_confirm"]
    restarted = GoalQueue()
    restarted.load([(goal, stored)])
    restarted.add("Score", **SCORE)
    assert restarted.find(goal).confirm == 0


@pytest.mark.parametrize(
    "scores",
    [
        [0.1, 0.7, 0.7, 0.7, 0.7],
        [1, 1, ValueError(), 1, 1, 1, 1],
        [1, 1, ConnectionError(), 1, 1],
        [1, 1, *[ConnectionError()] * 3, 1, 1, 1, 1],
    ],
)
async def test_a_failure_ends_a_confirmation_but_a_short_outage_does_not(scheduler, scores):
    goal = scheduler.goals.add("Score", strategies=scripted(scheduler, ask=list(scores)), confirm=3, **SCORE)
    assert (await in_state(scheduler, goal, "reached"))["cycles"] == len(scores)


async def test_the_trials_use_up_the_budget_and_continue_after_a_restart(url):
    scores = [1] * 5
    async with Scheduler(url) as first:
        goal = first.goals.add(
            "Score", strategies=scripted(first, ask=scores), confirm=4, budget={"tokens": 3}, **SCORE
        )
        assert (await in_state(first, goal, "expired"))["cycles"] == 3
    async with Scheduler(url) as second:
        scripted(second, ask=scores)
        second.goals.add("Score", budget={"tokens": 9})
        assert (await in_state(second, goal, "reached"))["cycles"] == 5


@pytest.mark.parametrize("change", [{"target": 0.9}, {"strategies": [{"actions": ["other"]}]}])
async def test_a_higher_target_or_another_strategy_needs_a_new_confirmation(scheduler, change):
    options = SCORE | {"confirm": 1, "strategies": scripted(scheduler, ask=[0.8, 0.8, 1, 1], other=[1, 1])[:1]}
    goal = scheduler.goals.add("Score", **options)
    await in_state(scheduler, goal, "reached")
    scheduler.goals.add("Score", **options | change)
    await eventually(lambda: scheduler.goals.get(goal).get("confirmed") == 1)
    assert (await in_state(scheduler, goal, "reached"))["cycles"] == 4


@pytest.mark.parametrize("options", [{"target": None}, {"cumulative": True}, {"confirm": -1}, {"confirm": True}])
async def test_confirm_is_refused_where_it_cannot_take_effect(scheduler, options):
    with pytest.raises(errors.InvalidInput, match="goal confirm"):
        scheduler.goals.add("Score", **SCORE | {"confirm": 2} | options)


@pytest.mark.parametrize(
    "effect, reason",
    [({"forbid": ["add"]}, "rule night forbids add"), ({"narrow": {"amount": {"high": 1}}}, "the rules narrow amount")],
)
async def test_show_names_a_single_measurement_and_a_later_rule(scheduler, ledger, monkeypatch, effect, reason):
    monkeypatch.setattr("wsaios.scheduler.core.goal_loop._EXCLUSION_CHECK_INTERVAL_US", 1000)
    strategies = [{"actions": ["add"], "params": {"amount": 2}}]
    goal = scheduler.goals.add("Score", strategies=strategies, confirm=0, **SCORE | {"metric": "result.amount"})
    await in_state(scheduler, goal, "reached")
    scheduler.rules.add("night", when="state.total > 1", then=effect)
    await eventually(lambda: "best_excluded" in scheduler.goals.get(goal))
    scheduler.state.set("total", 0)
    await eventually(lambda: "best_excluded" not in scheduler.goals.get(goal))
    scheduler.state.set("total", 2)
    await eventually(lambda: "best_excluded" in scheduler.goals.get(goal))
    await scheduler.stop()
    shown = await command(ledger, "show", goal)
    assert f"A rule now excludes the best setting: {reason}" in shown
    assert "measured only once" in shown
