"""The accounts of goals. Their usage is stored with a goal's progress and with its current cycle."""

import msgspec

from wsaios.kernel.costs.usage import BILLION, Cap, Spend
from wsaios.kernel.goals.cycle import Cycle
from wsaios.kernel.goals.goal import Progress
from wsaios.kernel.ports.components import PROGRESS, Goals
from wsaios.scheduler.core.goals.plans import Plans
from wsaios.scheduler.core.state.task_table import TaskTable


class GoalBudgets:
    """Tells `AccountChain` a goal's cap and usage, and stores the usage that is charged to a goal or a cycle.

    A goal's account has the goal's id as its name, and a cycle's account has ``GOAL.NUMBER``.

    Attributes:
        progress: The progress of every goal, finished or not.
        unwritten: The goals that have been charged since the last commit.
    """

    def __init__(self, table: TaskTable, goals: Goals, plans: Plans) -> None:
        self._table = table
        self._goals = goals
        self._plans = plans
        self.progress: dict[str, Progress] = {}
        self.unwritten: dict[str, None] = {}

    def budget_of(self, name: str) -> tuple[Cap | None, Spend]:
        """Return a goal's cap and usage."""
        goal = self._goals.find(name)
        progress = self.progress.get(name) or Progress()
        budget = None if goal is None else goal.options.budget
        cap = None if budget is None else Cap.of(budget.tokens, budget.cost)
        return cap, Spend(tokens=progress.tokens, nanocost=round(progress.cost * BILLION))

    def needs_prices(self, goal: str) -> bool:
        """Return whether a model without a price must not be called under a goal's budget."""
        return goal not in self.progress or self.progress[goal].needs_prices

    def charge(self, account: str, spend: Spend) -> None:
        """Add usage to a goal, or to a cycle unless that has already been recorded."""
        goal = account.partition(".")[0]
        if account == goal:
            _add(self.progress.setdefault(goal, Progress()), spend)
        elif (plan := self._plans.by_goal.get(goal)) is not None and plan.account == account:
            _add(plan.cycle, spend)
        self.unwritten[goal] = None

    def write(self) -> None:
        """Add the progress and the plans of the charged goals to the commit."""
        for goal in self.unwritten:
            progress = self.progress.setdefault(goal, Progress())
            self._goals.report(goal, progress)
            self._table.commit.facts.append((PROGRESS, goal, msgspec.to_builtins(progress)))
            if goal in self._plans.by_goal:
                self._plans.store(self._plans.by_goal[goal])
        self.unwritten = {}


def _add(total: Progress | Cycle, spend: Spend) -> None:
    total.tokens += spend.tokens
    total.cost = (round(total.cost * BILLION) + spend.nanocost) / BILLION
    total.unpriced += spend.unpriced
    total.estimated += spend.estimated
