"""The goals component: a priority queue of objectives."""

from wsaios.kernel.goals.goal import Goal
from wsaios.scheduler.components.goals.queue import GoalQueue, NextGoal

__all__ = ["Goal", "GoalQueue", "NextGoal"]
