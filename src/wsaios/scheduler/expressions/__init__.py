"""Evaluate expressions in CEL, the Common Expression Language, with a bounded cost."""

from wsaios.scheduler.expressions.cel import Cel

__all__ = ["Cel"]
