"""The goals component: a priority queue of objectives."""

from wsaios.components.goals.queue import Goal, GoalQueue, NextGoal

__all__ = ["Goal", "GoalQueue", "NextGoal"]
