"""The faults that can be injected between the scheduler and its workers, and their probabilities."""

from collections import Counter
from enum import StrEnum
from random import Random

import msgspec


class Fault(StrEnum):
    """A kind of fault; each is a field of `FaultPlan`."""

    REJECT = "reject"
    UNKNOWN = "unknown"
    LOSE_SUBMIT = "lose_submit"
    LOSE_CANCEL = "lose_cancel"
    LOSE_REPORT = "lose_report"
    DUPLICATE = "duplicate"
    DELAY = "delay"
    REORDER = "reorder"
    STALE = "stale"
    DIE = "die"
    DIE_GROUP = "die_group"
    CRASH_BATCH = "crash_batch"
    TIME_OUT = "time_out"
    STUCK = "stuck"
    FAIL = "fail"
    RETRY_AFTER = "retry_after"
    GIVE_UP = "give_up"
    LEND = "lend"
    GIVE_BACK = "give_back"


class FaultPlan(msgspec.Struct, frozen=True):
    """The probability, from 0 to 1, of each fault at each point where it can occur. All default to 0.

    Attributes:
        reject: a submission is rejected.
        unknown: a submission arrives, but its receipt is UNKNOWN.
        lose_submit: a submission is lost.
        lose_cancel: a cancellation is lost.
        lose_report: a report is lost.
        duplicate: a report is delivered twice.
        delay: a report is delayed.
        reorder: reports that are due together are shuffled.
        stale: an extra outcome is reported under an earlier fence.
        die: a worker dies with one work item.
        die_group: a worker dies with several work items.
        crash_batch: a worker dies with a micro-batch.
        time_out: a call that has a timeout hangs.
        stuck: a hung call keeps running after its timeout.
        fail: an attempt fails.
        retry_after: an attempt asks to be retried later.
        give_up: an attempt gives up.
        lend: a process lane allows calls to be prefetched.
        give_back: a process lane withdraws that allowance and returns the prefetched calls.
    """

    reject: float = 0.0
    unknown: float = 0.0
    lose_submit: float = 0.0
    lose_cancel: float = 0.0
    lose_report: float = 0.0
    duplicate: float = 0.0
    delay: float = 0.0
    reorder: float = 0.0
    stale: float = 0.0
    die: float = 0.0
    die_group: float = 0.0
    crash_batch: float = 0.0
    time_out: float = 0.0
    stuck: float = 0.0
    fail: float = 0.0
    retry_after: float = 0.0
    give_up: float = 0.0
    lend: float = 0.0
    give_back: float = 0.0


WILD = FaultPlan(
    reject=0.02,
    unknown=0.03,
    lose_submit=0.03,
    lose_cancel=0.1,
    lose_report=0.03,
    duplicate=0.1,
    delay=0.1,
    reorder=0.3,
    stale=0.2,
    die=0.03,
    die_group=0.02,
    crash_batch=0.1,
    time_out=0.1,
    stuck=0.3,
    fail=0.05,
    retry_after=0.03,
    give_up=0.02,
    lend=0.3,
    give_back=0.1,
)
"""A plan under which every fault occurs within a few hundred attempts."""


class FaultInjector:
    """Decides from a seeded generator and a plan whether each fault occurs, and counts those that do."""

    def __init__(self, rng: Random, plan: FaultPlan) -> None:
        self.rng = rng
        self.plan = plan
        self.counts: Counter[Fault] = Counter()

    def roll(self, fault: Fault) -> bool:
        """Return whether `fault` occurs this time."""
        likely: float = getattr(self.plan, fault)
        happens = self.rng.random() < likely
        if happens:
            self.counts[fault] += 1
        return happens

    def span_us(self, least_us: int, most_us: int) -> int:
        """Return a random duration between the two bounds, inclusive."""
        return self.rng.randint(least_us, most_us)
