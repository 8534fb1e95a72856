"""Rates and times left."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from wsaios.batches.progress.eta import RateEstimator, span, speed


def test_there_is_no_estimate_before_two_samples() -> None:
    estimator = RateEstimator(10)
    assert (estimator.rate, estimator.left_s) == (0.0, None)
    estimator.record(5, 1.0)
    assert (estimator.rate, estimator.left_s) == (0.0, None)


def test_work_done_before_the_first_sample_does_not_count() -> None:
    estimator = RateEstimator(1000)
    estimator.record(900, 10.0)
    estimator.record(950, 15.0)
    assert (estimator.rate, estimator.left_s) == (10.0, 5.0)


def test_only_the_last_half_minute_counts() -> None:
    estimator = RateEstimator(10_000)
    estimator.record(0, 0.0)
    for second in range(1, 101):
        estimator.record(min(second, 50) * 100, float(second))
    assert estimator.rate == 0.0
    assert estimator.left_s is None


@given(st.lists(st.tuples(st.floats(0.01, 20), st.integers(0, 1000)), min_size=1, max_size=60))
def test_a_rate_is_never_negative_nor_above_the_fastest_step(steps: list[tuple[float, int]]) -> None:
    estimator, now_s, done = RateEstimator(10**9), 0.0, 0
    estimator.record(done, now_s)
    for step_s, more in steps:
        now_s, done = now_s + step_s, done + more
        estimator.record(done, now_s)
    assert 0 <= estimator.rate <= max(more / step_s for step_s, more in steps) * 1.001


@pytest.mark.parametrize(
    "seconds, text", [(None, "?"), (0.2, "0 s"), (59.4, "59 s"), (61, "1:01"), (3599, "59:59"), (3725, "1:02:05")]
)
def test_spans_read_like_a_clock(seconds: float | None, text: str) -> None:
    assert span(seconds) == text


@pytest.mark.parametrize("rate, text", [(0.04, "0.0"), (12.34, "12.3"), (99.9, "99.9"), (1234.5, "1,234")])
def test_rates_have_the_digits_they_deserve(rate: float, text: str) -> None:
    assert speed(rate) == text
