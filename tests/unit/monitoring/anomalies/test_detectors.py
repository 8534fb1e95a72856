"""The detectors, fed by hand."""

import mmap
from concurrent.futures import Future
from random import Random

import pytest

from wsaios.config.sections.anomalies import (
    FailuresConfig,
    ForecastConfig,
    OverdueConfig,
    ResourcesConfig,
    anomalies_config,
)
from wsaios.kernel.errors import InvalidInput
from wsaios.monitoring.alerts.source import LaneSample
from wsaios.monitoring.anomalies.failures import Failures
from wsaios.monitoring.anomalies.lane_forecasts import LaneForecasts
from wsaios.monitoring.anomalies.lstm import Weights
from wsaios.monitoring.anomalies.overdue import Overdue, Running
from wsaios.monitoring.anomalies.process_usage import ProcessUsage
from wsaios.monitoring.anomalies.residuals import Residuals, Smoothing
from wsaios.monitoring.anomalies.resources import Resources, Usage
from wsaios.monitoring.anomalies.statistics import MAX_SUBJECTS, Recent


def noise(count, mean, sigma, seed=1):
    rng = Random(seed)
    return [rng.gauss(mean, sigma) for _ in range(count)]


def taught(durations_s, **options):
    overdue = Overdue(OverdueConfig(**options))
    for each in durations_s:
        overdue.succeeded("a", each)
    return lambda *elapsed_s: list(overdue.check(Running("a", "task", n, s) for n, s in enumerate(elapsed_s)))


def test_overdue_work_is_one_condition_that_names_the_longest():
    check = taught([100] * 5)
    assert check(199) == []
    (found,) = check(201, 600, 10)
    assert (found.value, found.threshold) == (600, pytest.approx(200))
    assert found.message == "task_0000000000001 has been running for 10 min, and the usual time is 100 s; 2 are overdue"


def test_work_is_not_overdue_while_unknown_short_or_usually_uneven():
    assert taught([100] * 4)(1e6) == []
    assert taught([0.01] * 50)(59) == []
    assert taught([10, 100, 1000] * 20)(3000) == []
    assert taught([0, -1] * 20, sigmas=100)(61) != []


def test_one_very_long_success_does_not_hide_the_next():
    assert taught([100] * 10 + [1e6])(400) != []


def test_failures_count_in_a_row_and_end_at_a_success_or_in_silence():
    failures = Failures(FailuresConfig())
    for outcome in "ffsff":
        failures.failed("a", "E", 0) if outcome == "f" else failures.succeeded("a")
    failures.failed("b", "E", 0)
    assert list(failures.check(1)) == []
    failures.failed("a", "KeyError", 1)
    for now_s in (2, 900):
        assert [each.message for each in failures.check(now_s)] == ["3 failures in a row, the last with KeyError"]
    assert list(failures.check(902)) == []


def test_a_row_of_failures_between_two_checks_is_reported_once():
    failures = Failures(FailuresConfig())
    for _ in range(3):
        failures.failed("a", "E", 0)
    failures.succeeded("a")
    assert [len(list(failures.check(1))) for _ in range(2)] == [1, 0]


def alarms(name, values, **options):
    resources = Resources(ResourcesConfig(**options))
    return [index for index, value in enumerate(values) if list(resources.check([Usage(name, "w", value)]))]


def test_a_day_of_noise_alarms_a_bare_two_sigma_rule_but_not_the_guarded_one():
    day = noise(8640, 0.6, 0.08)
    assert len(alarms("cpu", day, samples=1, min_rise=0)) > 150
    assert alarms("cpu", day) == []


def test_small_changes_on_a_steady_machine_are_no_anomaly():
    assert alarms("cpu", [0.01] * 100 + [0.3] * 100) == []
    assert alarms("memory", [200] * 100 + [215] * 100) == []


@pytest.mark.parametrize("name", ["cpu", "memory"])
def test_a_lasting_rise_fires_and_resolves(name):
    values = noise(400, 0.4, 0.03) + noise(60, 0.9, 0.03) + noise(60, 0.4, 0.03)
    assert alarms(name, values) == list(range(405, 465))


def test_a_permanent_rise_becomes_the_baseline():
    found = alarms("memory", [200] * 400 + [400] * 3000)
    assert found == list(range(405, found[-1] + 1))
    assert 500 < found[-1] < 2000


def test_the_process_measures_its_own_cpu_and_resident_memory():
    process = ProcessUsage()
    with mmap.mmap(-1, 32 << 20) as block:
        block.write(bytes(len(block)))
        cpu, memory = process.measure()
    assert cpu.value > 0
    assert 32 < memory.value < 1e6


def test_only_the_recently_used_subjects_are_remembered():
    recent = Recent(list)
    for number in range(2 * MAX_SUBJECTS):
        recent.use("busy").append(1)
        recent.use(str(number))
    assert (len(recent.values), len(recent.use("busy"))) == (MAX_SUBJECTS, 2 * MAX_SUBJECTS)


def anomalous(values, season=0, min_rise=None):
    residuals = Residuals(Smoothing(season), ForecastConfig(season=season), min_rise)
    return [index for index, value in enumerate(values) if residuals.observe(value).anomalous]


def test_a_missing_peak_is_found_only_with_the_season():
    values = [each + 20 * (step % 24 < 6) for step, each in enumerate(noise(720, 50, 1))]
    values[600:606] = [50] * 6
    assert 600 <= anomalous(values, season=24)[0] <= 603
    assert 603 not in anomalous(values)


def test_a_drop_counts_unless_only_rises_do():
    values = noise(200, 50, 1) + [20] * 10
    assert anomalous(values)[0] == 203
    assert anomalous(values, min_rise=0) == []


def test_a_constant_series_that_changes_for_good_resolves():
    found = anomalous([0] * 100 + [5] * 400)
    assert found[0] == 103
    assert found[-1] < 300


def feed(forecasts, queued, start=0):
    return [forecasts.check(start + n, {"a": LaneSample(1, 1, each)}) for n, each in enumerate(queued)]


def test_a_queue_far_above_its_forecast_fires_and_a_small_one_does_not():
    forecasts = LaneForecasts(ForecastConfig(step_s=2), train=None)
    assert not any(feed(forecasts, [0] * 101 + [50] * 10))
    (found,) = feed(forecasts, [5000] * 8, 111)[-1]
    assert (found.name, found.subject, found.value) == ("queue_length_forecast", "lane:a", 5000)
    assert feed(forecasts, [0] * 60, 119)[-1] == []


def test_an_lstm_is_trained_one_series_at_a_time_and_used_once_it_is_ready():
    asked = []

    def train(values, season):
        asked.append((values, Future()))
        return asked[-1][1]

    forecasts = LaneForecasts(ForecastConfig(model="lstm", train_steps=100, step_s=1), train)
    assert not any(feed(forecasts, [1000] * 120))
    assert [values for values, _ in asked] == [[1000] * 100]
    # This network always forecasts 7.
    asked[0][1].set_result(Weights(7, 1, 0, [[0, 0, 0]] * 4, [0, 0]))
    assert feed(forecasts, [1000] * 6, 120)[-1][0].message.endswith("the forecast was 7")
    asked[1][1].set_exception(ChildProcessError("killed"))
    assert feed(forecasts, [1000], 126)[-1][-1].message == "the LSTM could not be trained: killed"


@pytest.mark.parametrize(
    "table, path",
    [
        ({"overdew": {}}, "anomalies.overdew"),
        ({"failures": {"count": 0}}, "anomalies.failures.count"),
        ({"resources": {"sigma": 2}}, "anomalies.resources.sigma"),
        ({"forecast": {"model": "arima"}}, "anomalies.forecast.model"),
        ({"interval_s": float("nan")}, "anomalies.interval_s"),
    ],
)
def test_a_wrong_setting_is_named(table, path):
    with pytest.raises(InvalidInput) as caught:
        anomalies_config("anomalies", table)
    assert caught.value.field == path


def test_the_lstm_without_torch_names_its_extra(monkeypatch):
    monkeypatch.setattr("wsaios.config.sections.anomalies.find_spec", lambda _: None)
    with pytest.raises(InvalidInput, match=r"anomalies\.forecast\.model.*\[lstm\]"):
        anomalies_config("anomalies", {"forecast": {"model": "lstm"}})
