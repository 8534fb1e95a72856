"""The rules component: infers indirect links and proposes actions for a goal."""

from wsaios.scheduler.components.rules.engine import ActionProposal, Match, RuleEngine, RulesResult

__all__ = ["ActionProposal", "Match", "RuleEngine", "RulesResult"]
