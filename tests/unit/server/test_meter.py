"""A quota's estimate counts work once, however a measurement and a submission overlap."""

import asyncio
from types import SimpleNamespace

import pytest

from wsaios.kernel.errors import QuotaExceeded
from wsaios.server.access.meter import BYTES, Meter


def room(meter):
    return max(amount for amount in range(101) if not meter.exceeds(amount))


@pytest.mark.parametrize("counted_as", ["added", "pending"])
@pytest.mark.parametrize("seen", [0, 10, 30])
async def test_work_that_arrives_during_a_measurement_counts_once(counted_as, seen):
    async def measure():
        setattr(meter, counted_as, getattr(meter, counted_as) + 30)
        return 20 + seen, 1.0

    meter = Meter("a", BYTES, 100, measure)
    meter.added = 20
    await meter.keep_fresh(0)
    assert room(meter) == 50


@pytest.mark.parametrize("found,expected", [(90, 10), (0, 70)], ids=["added elsewhere", "deleted"])
async def test_a_measurement_that_overlaps_a_submission_still_finds_other_changes(found, expected):
    async def measure():
        meter.added += 30
        return found, 1.0

    meter = Meter("a", BYTES, 100, measure)
    meter.added = 20
    await meter.keep_fresh(0)
    assert room(meter) == expected


async def test_a_slow_measurement_is_repeated_in_the_background_while_there_is_room(monkeypatch):
    clock = SimpleNamespace(now_s=0.0, monotonic=lambda: clock.now_s)
    monkeypatch.setattr("wsaios.server.access.meter.time", clock)
    sizes = [10, 100]

    async def measure():
        clock.now_s += 5
        return sizes.pop(0), 1.0

    meter = Meter("a", "stored_bytes", 100, measure)
    await meter.reserve(0)
    clock.now_s += 60
    await meter.reserve(0)
    assert sizes == [100]
    await meter.keep_fresh(3600)
    with pytest.raises(QuotaExceeded):
        await meter.reserve(0)


@pytest.mark.parametrize("first_caller_leaves", [False, True])
async def test_requests_that_wait_for_a_measurement_go_on_together_within_the_quota(monkeypatch, first_caller_leaves):
    clock = SimpleNamespace(now_s=0.0, monotonic=lambda: clock.now_s)
    monkeypatch.setattr("wsaios.server.access.meter.time", clock)
    may_answer = asyncio.Event()

    async def measure():
        await may_answer.wait()
        clock.now_s += 0.01
        return 40, 1.0

    meter = Meter("a", BYTES, 100, measure)
    first, *requests = [asyncio.create_task(meter.reserve(amount)) for amount in [0] + [1] * 200]
    await asyncio.sleep(0)
    if first_caller_leaves:
        first.cancel()
    may_answer.set()
    for _ in range(4):
        await asyncio.sleep(0)
    assert all(request.done() for request in requests)
    assert [isinstance(request.exception(), QuotaExceeded) for request in requests] == [False] * 60 + [True] * 140
