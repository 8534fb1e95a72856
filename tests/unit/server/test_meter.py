"""A quota's estimate counts work once, however a measurement and a submission overlap."""

import pytest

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
