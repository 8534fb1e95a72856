"""Find the waiting gateway requests that a task of lower priority would overtake, because it has waited much longer.

A gateway request is a task with the flag ``TRANSIENT``: its caller is waiting for the answer.

Such a request is overtaken only once. When a task starts ahead of it, `LaneFiller` sets `overtaken` on its window, and
gives the next slot to the request. So tasks that have waited long get at most every second slot while requests wait.
"""

from typing import NamedTuple

from wsaios.kernel.policy import Fcfs
from wsaios.kernel.tasks.parked import Parked
from wsaios.kernel.tasks.task import Flag, Task
from wsaios.scheduler.components.executor.executor import Executor
from wsaios.scheduler.components.executor.ordering.window import ShardWindow


class WaitingCall(NamedTuple):
    """A gateway request that is the first task of its window."""

    window: ShardWindow
    task: Task


def overtaken_calls(executor: Executor, window: ShardWindow, head: Task) -> list[WaitingCall]:
    """Return the gateway requests of higher priority that wait for a slot or limit that `head` is about to take.

    There are none if `head` is protected by this rule itself, or if the policy is `Fcfs`, which ignores priorities.
    """
    # The rule does not protect gateway requests of the bulk class, which is class 0. They count as ordinary tasks.
    head_is_protected = window.shard.priority_class and head.body.flags & Flag.TRANSIENT
    if head_is_protected or isinstance(executor.ordering.policy, Fcfs):
        return []
    limiters = executor.slots.limiters.of(window.shard, window.lane)
    calls = []
    for shard_id, other in executor.online_windows.items():
        task = other.head()
        if task is None or not task.body.flags & Flag.TRANSIENT or other.lane != window.lane:
            continue
        competes = not other.parked or (
            other.parked is Parked.LIMIT and executor.arbiter.waiting.parked_for.get(shard_id) in limiters
        )
        # Despite its higher priority, the call does not sort before `head`, because `head` has waited longer.
        if competes and task.body.priority > head.body.priority and task.key >= head.key:
            calls.append(WaitingCall(other, task))
    return calls


def next_in_turn(executor: Executor, calls: list[WaitingCall], now_us: int) -> WaitingCall | None:
    """Return the call that gets the next slot: the first that has been overtaken and that its limits allow to start.

    Return None if there is none, so that the task of lower priority may start.
    """
    for call in sorted(calls, key=lambda call: call.task.key):
        window = call.window
        options = executor.options(call.task, window.shard.handler)
        if window.overtaken and executor.arbiter.fits(window.shard, window.lane, options, now_us):
            return call
    return None
