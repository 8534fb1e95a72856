"""Find out whether a silent actor is hung. Ray only reports whether its process exists."""

import os
from contextlib import suppress
from typing import Any

import psutil
import ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

from wsaios.engines.remote.stalls import is_frozen

Location = tuple[str, int, float]
"""The id of a node, and the id and creation time of a process there."""


def own_location() -> Location:
    """Return the location of this process."""
    return ray.get_runtime_context().get_node_id(), os.getpid(), psutil.Process().create_time()


def end_if_frozen(location: Location) -> Any:
    """Start a Ray task on an actor's node that kills the actor if it is frozen, and returns whether it was."""
    node, pid, created = location
    there = NodeAffinitySchedulingStrategy(node, soft=False)
    return ray.remote(_end_if_frozen).options(num_cpus=0, max_retries=0, scheduling_strategy=there).remote(pid, created)


def _end_if_frozen(pid: int, created: float) -> bool:
    # `ray.kill` asks the process to exit, which a frozen one cannot do, so it would keep its GPUs.
    with suppress(psutil.Error):
        process = psutil.Process(pid)
        if process.create_time() == created and is_frozen(process):
            process.kill()
            return True
    return False
