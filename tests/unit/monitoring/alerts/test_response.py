"""Alert, scale out, watch, then resolve or degrade, with the default settings and simulated time."""

from itertools import pairwise
from random import Random

import pytest

from tests.unit.monitoring.alerts.simulated_lane import SimulatedLane
from wsaios.config.sections.alerts import AlertsConfig, DegradeConfig
from wsaios.kernel.workflows.run import Published, PublishedVersion, Run, RunState
from wsaios.monitoring.alerts.alerts import AlertLog
from wsaios.monitoring.alerts.canaries import Canaries
from wsaios.monitoring.alerts.scaling import PoolSize, Scaled, Scaling
from wsaios.monitoring.alerts.source import Condition, LaneSample, Sample


def reversals(sizes):
    return sum(a != b for a, b in pairwise(after > before for before, after in pairwise(sizes)))


def noisy_day(seed, **table):
    lane = SimulatedLane(Random(seed), **table)
    for rate in (30, 700, 250, 20):
        lane.run(1800, rate, noise=0.4)
    return lane


@pytest.mark.parametrize("seed", range(5))
def test_a_noisy_load_that_rises_and_falls_scales_out_once_and_in_once(seed):
    lane = noisy_day(seed)
    assert reversals(lane.sizes) == 1, lane.sizes
    assert (max(lane.sizes), lane.sizes[-1]) == (16, 1)
    assert not lane.log.alerts


def test_the_same_load_flaps_without_the_stabilisation_period():
    assert reversals(noisy_day(0, scale={"work": {"scale_in_s": 0}}).sizes) > 20


def test_it_degrades_three_minutes_after_the_last_scale_out_and_recovers():
    lane = SimulatedLane(Random(0), most=4, degrade={})
    lane.run(400, 450)
    (fired_s, *_), (degraded_s, *_) = lane.events[0], next(each for each in lane.events if each[1] == "alert.degraded")
    assert lane.sizes == [1, 2, 4]
    assert (fired_s, degraded_s) == (16, 16 + 30 + 180)
    lane.run(600, 10)
    assert lane.degrading.degraded is None
    assert not lane.log.alerts


@pytest.mark.parametrize("table, most", [({"degrade": {}}, 16), ({}, 1)], ids=["scaling suffices", "not configured"])
def test_it_does_not_degrade(table, most):
    lane = SimulatedLane(Random(0), most=most, **table)
    lane.run(1000, 450)
    assert lane.events
    assert "alert.degraded" not in {event for _, event, _ in lane.events}


def test_a_short_spike_fires_nothing_and_a_short_dip_resolves_nothing():
    lane = SimulatedLane(Random(0))
    for queued, seconds in ((6000, 10), (0, 60), (6000, 8), (0, 1), (6000, 30), (0, 20), (6000, 60), (5000, 31)):
        for _ in range(seconds):
            lane.step(LaneSample(1, 0, queued))
    assert lane.events == [(86, "alert.firing", "queue_length"), (220, "alert.resolved", "queue_length")]
    assert lane.sizes == [1], "its slots are free, so more workers would not help"


def test_a_lane_may_have_its_own_threshold_or_none():
    lanes = {"work": {"enabled": False}}
    lane = SimulatedLane(
        Random(0), queue_length={"lanes": lanes}, latency={"for_s": 0, "lanes": {"work": {"above": 50}}}
    )
    for _ in range(60):
        lane.step(LaneSample(1, 0, 9000, 0.06))
    assert lane.events == [(1, "alert.firing", "latency")]


def test_a_shared_pool_keeps_the_workers_that_others_started():
    log = AlertLog()
    scaling, busy = Scaling(log, {}), Sample(0, {"far": LaneSample(3, 3)})
    scaling.step(
        AlertsConfig(),
        busy,
        {"far": PoolSize(3, 1, 10, shared=True)},
        log.update([Condition("latency", "lane:far", "")], 0),
    )
    assert scaling.scaled["far"].size == 6
    for now_s in (1, 400):
        scaling.step(AlertsConfig(), Sample(now_s), {"far": PoolSize(6, 1, 10, shared=True)}, {})
    assert scaling.scaled["far"].size == 3


def test_a_new_leader_applies_its_own_bounds():
    log = AlertLog()
    (key,) = log.update([Condition("latency", "lane:work", "")], 0)
    scaling = Scaling(log, {"work": Scaled(16, 8, key, 0, 0)})
    scaling.step(AlertsConfig(), Sample(1), {"work": PoolSize(2, 2, 4)}, {})
    assert (scaling.scaled["work"].size, scaling.scaled["work"].least) == (4, 2)


def test_an_earlier_leaders_alert_waits_for_its_source_to_warm_up():
    first = AlertLog()
    first.update([Condition("cpu", "", "high", float("nan"))], 0)
    second = AlertLog(first.firing(), resume_until_s=30)
    second.update([], 29)
    assert [alert.value for alert in second.firing()] == [0]
    second.update([], 30)
    assert not second.firing()


@pytest.mark.parametrize(
    "stable, canary, rolls_back",
    [
        ("", "xxxxx", True),
        (".....", "...xx", True),
        ("", "xxxx", False),
        ("", "....x", False),
        ("xxxxx", "xxxxx", False),
    ],
)
def test_a_canary_is_failing_only_with_enough_runs_and_worse_than_the_stable_version(stable, canary, rolls_back):
    canaries, states = Canaries(), {".": RunState.SUCCEEDED, "x": RunState.FAILED}
    for version, marks in (("a", stable), ("b", canary)):
        canaries.finished([Run(0, states[mark], version, "flow") for mark in marks])
    versions = [PublishedVersion(1, "a", "", "", 0), PublishedVersion(2, "b", "", "", 0)]
    assert bool(canaries.failing(Published("flow", versions, {1: 90, 2: 10}), DegradeConfig())) == rolls_back
    assert not canaries.failing(Published("flow", versions, {2: 100}), DegradeConfig())
