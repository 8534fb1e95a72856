"""Scheduling policies, which compute a task's sort key from what is known when it is accepted.

Smaller keys run first, and equal keys rank equally. Where possible, keys are in µs, which makes them readable.
"""

from collections.abc import Callable
from typing import Final, Literal, NamedTuple, Protocol

import msgspec

from wsaios.kernel.tasks.task import PRIORITY_MAX, PRIORITY_MIN, clamp_priority

S: Final = 1_000_000
PRIORITIES: Final = PRIORITY_MAX - PRIORITY_MIN
_STEP_BITS: Final = 8
_MS: Final = 1000


class Facts(NamedTuple):
    """What a policy knows about a task when it computes the sort key.

    Attributes:
        enqueued_us: When the task was accepted, in µs UTC. With ``age_from="due"``, its delay is added.
        deadline_us: Its deadline, in µs UTC.
        run_us: Recent run time of its handler, in µs; 0 if unknown.
        cost: Its handler's run time relative to the longest of any handler, 0 to 1.
        depth: Length of the longest chain of tasks that it depends on.
        share: Fraction of recent slot time that its tenant used, 0 to 1.
        level: How many times it has used up its time quantum.
        path_us: Duration of the longest path from this workflow step (included) to the end of its run.
        elapsed_us: Age of its run when the task was accepted; 0 outside a workflow.
    """

    priority: int
    enqueued_us: int
    deadline_us: int | None = None
    run_us: int = 0
    cost: float = 0.0
    depth: int = 0
    share: float = 0.0
    level: int = 0
    path_us: int = 0
    elapsed_us: int = 0


class FairShare(msgspec.Struct, frozen=True):
    """Fair sharing between tenants: they take turns by past usage, in proportion to `weights` (default 1).

    Usage is the time for which a tenant's calls have held slots. An idle tenant builds up no credit, and a restart
    resets all usage. Across priority classes, the higher class goes first if its tenant has used less, and otherwise
    the policy decides.
    """

    weights: dict[str, float] = {}


class Policy(Protocol):
    """A pure function from `Facts` to a sort key. The key is computed on admission, is stored, and orders a shard.

    A policy may depend on time only linearly: a term that grows equally for all tasks does not change the order, so it
    is never stored.
    """

    def key(self, facts: Facts) -> int:
        """Return the task's sort key within its shard, an int64; smaller keys run first."""

    def longest_wait_us(self) -> int:
        """Return how much later another task can be enqueued and still overtake a waiting one.

        In a policy that counts from the start of a workflow run, each step is as old as its run.
        """


Plain = Callable[[int, int], int]
"""Maps (priority, time accepted) to a sort key: the fast path for policies that need no other facts."""


class Fcfs(msgspec.Struct, frozen=True, tag="fcfs", tag_field="policy"):
    """First come, first served: sort key = time accepted. Priority is ignored."""

    def key(self, facts: Facts) -> int:
        """Return the time at which the task was accepted."""
        return facts.enqueued_us

    def longest_wait_us(self) -> int:
        """Return 0: a later task never overtakes."""
        return 0

    def plain(self) -> Plain:
        """Return `key` as a function of priority and time accepted."""
        return lambda _, enqueued_us: enqueued_us


class Priority(msgspec.Struct, frozen=True, tag="priority", tag_field="policy"):
    """Higher priority first, with ageing: one priority point is worth `point_s` seconds of waiting.

    Sort key = time accepted − priority × point_s. Ageing is linear, so waiting tasks never need to be re-sorted.

    Attributes:
        point_s: The waiting time that one priority point is worth.
        age_from: When a delayed task begins to age: when it is ``accepted`` (the default), or when it is ``due``.
    """

    point_s: float = 600.0
    age_from: Literal["accepted", "due"] | msgspec.UnsetType = msgspec.UNSET

    def key(self, facts: Facts) -> int:
        """Return the sort key, with the priority clamped to PRIORITY_MIN … PRIORITY_MAX."""
        return facts.enqueued_us - clamp_priority(facts.priority) * int(self.point_s * S)

    def longest_wait_us(self) -> int:
        """Return (PRIORITY_MAX − PRIORITY_MIN) × point_s; a task accepted more than this later cannot overtake."""
        return PRIORITIES * int(self.point_s * S)

    def plain(self) -> Plain:
        """Return `key` as a function of priority and time accepted."""
        point_us = int(self.point_s * S)
        return lambda priority, enqueued_us: enqueued_us - clamp_priority(priority) * point_us


class Multifactor(msgspec.Struct, frozen=True, tag="multifactor", tag_field="policy"):
    """Orders tasks by a weighted sum of factors, each from 0 to 1, and by age.

    score = urgency × U + resource × R + depth × D + slack × S + share × F
    sort key = time accepted − score / age × age_s

    - U is (priority + 100) / 200.
    - R is 1 minus its handler's recent run time, as a fraction of the longest of any handler.
    - D is the length of its longest dependency chain, divided by `max_depth`.
    - S is 1 with no time to spare before its deadline, and 0 with `slack_s` to spare or without a deadline.
    - F is 1 minus its tenant's fraction of recent slot time.

    Every `age_s` seconds of waiting are worth `age` points. The sum follows Slurm's multifactor plugin, except that age
    has no maximum.

    The presets ``balanced``, ``response`` and ``resource`` weight urgency, resource and depth by (0.5, 0.3, 0.2),
    (0.6, 0.2, 0.2) and (0.3, 0.5, 0.2).

    Attributes:
        urgency: The weight of the priority.
        resource: The weight of a short run time.
        depth: The weight of a long dependency chain.
        slack: The weight of a near deadline.
        share: The weight of belonging to a tenant that has used little.
        age: The points that a task gains by waiting for `age_s`.
        age_s: The waiting time that is worth `age` points.
        slack_s: A task with this much time to spare gets no points for its deadline.
        max_depth: The length of chain that gets the full weight.
    """

    urgency: float = 0.5
    resource: float = 0.3
    depth: float = 0.2
    slack: float = 0.0
    share: float = 0.0
    age: float = 1.0
    age_s: float = 3600.0
    slack_s: float = 3600.0
    max_depth: float = 10.0

    def score(self, facts: Facts) -> float:
        """Return the weighted sum of all factors except age."""
        late_us = 0.0
        if facts.deadline_us is not None:
            late_us = 1.0 - (facts.deadline_us - facts.run_us - facts.enqueued_us) / (self.slack_s * S)
        return (
            self.urgency * (clamp_priority(facts.priority) - PRIORITY_MIN) / PRIORITIES
            + self.resource * (1.0 - _clamp_fraction(facts.cost))
            + self.depth * _clamp_fraction(facts.depth / self.max_depth)
            + self.slack * _clamp_fraction(late_us)
            + self.share * (1.0 - _clamp_fraction(facts.share))
        )

    def key(self, facts: Facts) -> int:
        """Return the time accepted, minus the score converted to time."""
        return facts.enqueued_us - round(self.score(facts) / self.age * self.age_s * S)

    def longest_wait_us(self) -> int:
        """Return the largest possible score, converted to time."""
        span = self.urgency + self.resource + self.depth + self.slack + self.share
        return round(span / self.age * self.age_s * S) + 1


class Deadline(msgspec.Struct, frozen=True, tag="deadline", tag_field="policy"):
    """Least slack first: sort key = deadline − recent run time of the handler. Higher priority breaks ties.

    This orders tasks by their latest start time, with overdue tasks first. A task is treated as due at most `horizon_s`
    seconds after it was accepted, even if it has no deadline. A task that is already late when it is accepted is
    treated as due at that moment.

    Attributes:
        horizon_s: A task is treated as due at most this long after it was accepted.
    """

    horizon_s: float = 86_400.0

    def key(self, facts: Facts) -> int:
        """Return the latest start time in ms, with the priority in the lowest bits."""
        came = facts.enqueued_us
        due = facts.enqueued_us + int(self.horizon_s * S)
        if facts.deadline_us is not None:
            due = min(due, facts.deadline_us)
        latest_ms = max(came, due - facts.run_us) // _MS
        return (latest_ms << _STEP_BITS) + PRIORITY_MAX - clamp_priority(facts.priority)

    def longest_wait_us(self) -> int:
        """Return the horizon: a task accepted after another's latest start time cannot overtake it."""
        return int(self.horizon_s * S) + _MS


class CriticalPath(msgspec.Struct, frozen=True, tag="critical_path", tag_field="policy"):
    """Within a workflow run, the step with the longest remaining path first. Other tasks are ordered as by `Priority`.

    Sort key = time the run was accepted − priority × point_s − min(path, horizon_s). The path is the slowest chain of
    steps from this one to the end of the run, estimated from recent handler run times. A run keeps its position in the
    queue however long its steps have waited.
    Source: upward rank, Topcuoglu, Hariri and Wu, "Performance-effective and low-complexity task scheduling for
    heterogeneous computing" (2002).

    Attributes:
        point_s: The waiting time that one priority point is worth.
        horizon_s: A longer remaining path counts as this long.
    """

    point_s: float = 600.0
    horizon_s: float = 86_400.0

    def key(self, facts: Facts) -> int:
        """Return the priority-based sort key of the run, minus the duration of the remaining path."""
        came_us = facts.enqueued_us - facts.elapsed_us
        path_us = min(facts.path_us, int(self.horizon_s * S))
        return came_us - clamp_priority(facts.priority) * int(self.point_s * S) - path_us

    def longest_wait_us(self) -> int:
        """Return the bound of `Priority` plus the horizon; each step is as old as its run."""
        return PRIORITIES * int(self.point_s * S) + int(self.horizon_s * S)


class Mlfq(msgspec.Struct, frozen=True, tag="mlfq", tag_field="policy"):
    """Multi-level feedback queue: a task that uses up its level's time quantum drops to the next, longer one.

    `quanta_ms` lists the quanta from the top level down. New tasks enter at the top, and each level is first come,
    first served. Every `boost_s` seconds all waiting tasks return to the top: sort key = (boost period, level, time
    within the period).

    Attributes:
        quanta_ms: The running time that a task gets on each level, from the top down.
        boost_s: How often all waiting tasks return to the top level.
    """

    quanta_ms: tuple[float, ...] = (4.0, 8.0, 16.0)
    boost_s: float = 1.0

    def key(self, facts: Facts) -> int:
        """Return the boost period, level and time, packed into one integer."""
        span = int(self.boost_s * S)
        levels = len(self.quanta_ms)
        period, within = divmod(facts.enqueued_us, span)
        return (period * levels + min(facts.level, levels - 1)) * span + within

    def longest_wait_us(self) -> int:
        """Return the boost interval: a task accepted after the next boost cannot overtake."""
        return int(self.boost_s * S)

    def quantum_us(self, level: int) -> int:
        """Return how long a call at `level` runs before it yields. The lowest level is round-robin."""
        return int(self.quanta_ms[min(level, len(self.quanta_ms) - 1)] * _MS)

    def again(self, key: int, used_us: int, now_us: int) -> int:
        """Return the new sort key of a task with sort key `key` that is requeued after running for `used_us`.

        The key is unchanged unless the task used up its quantum. In that case the task drops one level for each quantum
        used and goes to the back of that level.
        """
        span = int(self.boost_s * S)
        levels = len(self.quanta_ms)
        period, was = divmod(key // span, levels)
        level = was = was if period == now_us // span else 0
        while level < levels and used_us >= self.quantum_us(level):
            used_us -= self.quantum_us(level)
            level += 1
        return key if level == was else self.key(Facts(0, now_us, level=level))


AnyPolicy = Fcfs | Priority | Multifactor | Deadline | CriticalPath | Mlfq


class Ordering(msgspec.Struct, frozen=True):
    """The dispatch order stored in the ledger: a policy, and fair sharing between tenants (None ignores tenants)."""

    policy: AnyPolicy = Priority()
    fair: FairShare | None = None


PROFILES: Final[dict[str, AnyPolicy]] = {
    "fcfs": Fcfs(),
    "priority": Priority(),
    "balanced": Multifactor(),
    "response": Multifactor(urgency=0.6, resource=0.2, depth=0.2),
    "resource": Multifactor(urgency=0.3, resource=0.5, depth=0.2),
    "multifactor": Multifactor(),
    "deadline": Deadline(),
    "critical_path": CriticalPath(),
    "mlfq": Mlfq(),
}
"""Policies by name; ``multifactor`` is an alias of the ``balanced`` profile."""


def _clamp_fraction(value: float) -> float:
    return min(1.0, max(0.0, value))
