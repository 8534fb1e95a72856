"""What is charged to a goal and to its current cycle."""

from types import SimpleNamespace

import pytest

from wsaios.kernel.costs.usage import BILLION, Spend
from wsaios.kernel.goals.cycle import Cycle
from wsaios.kernel.goals.goal import Budget
from wsaios.scheduler.core.goals.budgets import GoalBudgets
from wsaios.scheduler.core.goals.plans import GoalPlan


@pytest.fixture
def plan():
    return GoalPlan("goal", "a", 0, ["ask"], 0, cycle=Cycle(number=2, tokens=10, cost=1.0))


@pytest.fixture
def budgets(plan):
    goal = SimpleNamespace(options=SimpleNamespace(budget=Budget(tokens=100, cost=5)))
    return GoalBudgets(None, SimpleNamespace(find={"goal": goal}.get), SimpleNamespace(by_goal={"goal": plan}))


def test_late_usage_of_a_finished_cycle_is_not_charged_to_the_next(budgets, plan):
    budgets.charge("goal.1", Spend(tokens=50, nanocost=3 * BILLION))
    budgets.charge("goal.2", Spend(tokens=1, nanocost=BILLION))
    assert (plan.cycle.tokens, plan.cycle.cost) == (11, 2)
