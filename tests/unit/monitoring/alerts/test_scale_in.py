"""A scale-in of workers that others stop waits for long calls."""

import pytest

from wsaios.config.sections.alerts import alerts_config
from wsaios.monitoring.alerts.alerts import AlertLog
from wsaios.monitoring.alerts.scaling import PoolSize, Scaled, Scaling
from wsaios.monitoring.alerts.source import Condition, LaneSample, RunningTask, Sample


def sizes_over_time(age_s, *, scale_in_s=100, shared=True, least=1, lane="far"):
    """Return a calm lane's size in each second. `age_s` gives the age of its running call then, or None."""
    log = AlertLog()
    (alert,) = log.update([Condition("latency", "lane:far", "")], 0)
    scaling = Scaling(log, {"far": Scaled(4, least, alert, 0, 0)})
    config = alerts_config("alerts", {"scale": {"far": {"most": 4, "scale_in_s": scale_in_s}}})
    sizes = []
    for now_s in range(1500):
        age = age_s(now_s)
        running = [] if age is None else [RunningTask(1, "work", lane, (now_s - age) * 1_000_000)]
        sample = Sample(now_s, {"far": LaneSample(16, 0)}, running=running)
        scaling.step(config, sample, {"far": PoolSize(4, least, 4, shared)}, {})
        sizes.append(scaling.scaled["far"].size)
    return sizes


@pytest.mark.parametrize(
    "age_s, options, shrinks_s",
    [
        (lambda _: None, {}, 100),
        (lambda _: 29, {}, 100),
        (lambda now_s: 30 if now_s < 250 else None, {}, 250),
        (lambda now_s: now_s, {}, 100 + 12 * 100),
        (lambda _: 9, {"scale_in_s": 10}, 10),
        (lambda _: 10, {"scale_in_s": 10}, 10 + 12 * 10),
        (lambda now_s: now_s, {"lane": "other"}, 100),
        (lambda now_s: now_s, {"shared": False}, 100),
    ],
    ids=["idle", "short", "long", "endless", "below the period", "one period", "other lane", "own workers"],
)
def test_a_long_call_postpones_it_for_at_most_twelve_periods(age_s, options, shrinks_s):
    assert sizes_over_time(age_s, **options).index(1) == shrinks_s


def test_the_last_worker_stays_while_a_call_runs():
    sizes = sizes_over_time(lambda now_s: now_s if now_s < 1400 else None, scale_in_s=10, least=0)
    assert (sizes[1399], sizes[1400]) == (1, 0)
