"""The optimizer component: chooses among strategies by their measured outcomes."""

from wsaios.scheduler.components.optimizer.strategies import ParamOptimizer, Strategy, Template

__all__ = ["ParamOptimizer", "Strategy", "Template"]
