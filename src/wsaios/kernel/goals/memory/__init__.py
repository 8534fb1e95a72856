"""What each sampler remembers of a goal's cycles, and what it concludes from them."""

from wsaios.kernel.goals.goal import GoalOptions
from wsaios.kernel.goals.memory.full import FullMemory
from wsaios.kernel.goals.memory.protocol import Memory
from wsaios.kernel.goals.memory.recent import RecentMemory

__all__ = ["Memory", "memory_of"]


def memory_of(options: GoalOptions) -> Memory:
    """Return an empty memory for a goal with these options."""
    return FullMemory(options) if options.sampler == "thompson" else RecentMemory(options)
