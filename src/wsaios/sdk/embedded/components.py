"""The components that programs can use without a scheduler."""

from wsaios.scheduler.components import rules
from wsaios.scheduler.components.goals import GoalQueue
from wsaios.scheduler.components.optimizer import ParamOptimizer
from wsaios.scheduler.components.relations import RelationStore
from wsaios.scheduler.components.state import StateStore
from wsaios.scheduler.expressions import Cel
from wsaios.scheduler.expressions.cost import MAX_STEPS

__all__ = ["GoalQueue", "ParamOptimizer", "RelationStore", "RuleEngine", "StateStore"]


class RuleEngine(rules.RuleEngine):
    """Evaluates the built-in rules, and the rules that `add` defines in CEL.

    The built-in rules apply to goals with a metric. ``builtin:analyze`` proposes the `analyze` action if the goal's
    description contains 提升 (improve) or 增加 (increase). ``builtin:audit`` proposes `audit` if it contains 降低
    (lower) or 减少 (reduce).
    """

    def __init__(self) -> None:
        super().__init__(expressions=Cel(piece_steps=MAX_STEPS))
