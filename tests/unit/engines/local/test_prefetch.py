"""How many calls may wait, from how long they take."""

from wsaios.engines.local.prefetch import AHEAD_US, PrefetchEstimator
from wsaios.kernel.ports.engine import Prefetch
from wsaios.kernel.tasks.task import LaneSpec

LANE = LaneSpec("pool", 2, "process")


def test_shorter_calls_are_prefetched_in_larger_numbers() -> None:
    assert PrefetchEstimator(LANE, 2).took("a", 1.0) == Prefetch("pool", "a", 512)
    assert PrefetchEstimator(LANE, 2).took("a", 1_000.0) == Prefetch("pool", "a", 20)
    assert PrefetchEstimator(LANE, 2).took("a", 9_000.0) == Prefetch("pool", "a", 2)
    assert PrefetchEstimator(LANE, 2).took("a", 11_000.0) is None


def test_only_a_great_change_is_reported() -> None:
    prefetch = PrefetchEstimator(LANE, 2)
    prefetch.took("a", 1_000.0)
    assert [prefetch.took("a", 1_400.0) for _ in range(50)] == [None] * 50
    assert prefetch.took("a", 1e6) == Prefetch("pool", "a", 0)
    reports = [report for _ in range(100) if (report := prefetch.took("a", 1_000.0)) is not None]
    assert [report.rows for report in reports] == sorted(report.rows for report in reports)
    assert reports[-1].rows >= 10


def test_slots_beyond_the_workers_count_as_prefetch() -> None:
    assert PrefetchEstimator(LaneSpec("pool", 12, "process"), 2).took("a", 1_000.0) == Prefetch("pool", "a", 10)
    assert PrefetchEstimator(LaneSpec("pool", 2_000, "process"), 2).took("a", 1.0) is None


def test_without_progress_all_prefetch_is_withdrawn_until_a_call_ends() -> None:
    prefetch = PrefetchEstimator(LANE, 2)
    prefetch.took("a", 1_000.0)
    prefetch.took("b", 1e6)
    assert prefetch.stalled() == [Prefetch("pool", "a", 0)]
    assert prefetch.stalled() == []
    assert prefetch.took("a", 1_000.0) == Prefetch("pool", "a", 20)


def test_calls_in_flight_may_slightly_exceed_the_prefetch_allowance() -> None:
    prefetch = PrefetchEstimator(LANE, 2)
    assert prefetch.too_many("a", 1)
    prefetch.took("a", 1_000.0)
    assert [prefetch.too_many("a", ahead) for ahead in (20, 40, 41)] == [False, False, True]


def test_a_call_of_unknown_duration_leaves_no_room_for_prefetch() -> None:
    prefetch = PrefetchEstimator(LANE, 2)
    assert prefetch.usual_us("a") == AHEAD_US
    prefetch.took("a", 5.0)
    assert prefetch.usual_us("a") == 5.0
