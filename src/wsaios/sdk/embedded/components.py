"""The components that programs can use without a scheduler."""

from wsaios.components import rules
from wsaios.components.goals import GoalQueue
from wsaios.components.optimizer import ParamOptimizer
from wsaios.components.relations import RelationStore
from wsaios.components.state import StateStore
from wsaios.expressions import Cel

__all__ = ["GoalQueue", "ParamOptimizer", "RelationStore", "RuleEngine", "StateStore"]


class RuleEngine(rules.RuleEngine):
    """Evaluates the built-in rules, and the rules that `add` defines in CEL."""

    def __init__(self) -> None:
        super().__init__(expressions=Cel())
