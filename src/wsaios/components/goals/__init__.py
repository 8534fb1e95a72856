"""The goals component: a priority queue of objectives."""

from wsaios.components.goals.queue import GoalQueue, NextGoal
from wsaios.kernel.goals.goal import Goal

__all__ = ["Goal", "GoalQueue", "NextGoal"]
