"""Weights and circuit breakers, on a clock that the test controls."""

from collections import Counter

import pytest

from wsaios.inference.endpoints.balancer import FAILURES_TO_OPEN, OPEN_S, Balancer


def test_first_choices_are_interleaved_by_weight_and_never_have_weight_zero():
    balancer = Balancer([2, 1, 0], ["m"] * 3, lambda: 0.0)
    assert [balancer.order()[0] for _ in range(3)] == [[0, 1, 2], [1, 0, 2], [0, 1, 2]]


def test_only_consecutive_failures_open_a_circuit():
    balancer = Balancer([1, 0], ["m"] * 2, lambda: 0.0)
    for _ in range(2 * FAILURES_TO_OPEN):
        assert not balancer.failed(0)
        balancer.succeeded(0)
    assert balancer.order() == ([0, 1], [])


def test_an_open_circuit_admits_one_probe_per_period_until_one_succeeds():
    now_s = 0.0
    balancer = Balancer([1, 0], ["m"] * 2, lambda: now_s)
    for _ in range(FAILURES_TO_OPEN):
        balancer.failed(0)
    assert balancer.order() == ([1], [0])
    now_s += OPEN_S
    assert balancer.order() == ([0, 1], [])
    balancer.started(0)
    assert balancer.order() == ([1], [0])
    balancer.succeeded(0)
    assert balancer.order() == ([0, 1], [])


def test_equal_endpoints_take_turns_until_one_has_more_calls_in_flight():
    balancer = Balancer([1, 1], ["m"] * 2, lambda: 0.0)
    assert [balancer.order()[0] for _ in range(2)] == [[0, 1], [1, 0]]
    with balancer.in_flight(0):
        assert [balancer.order()[0] for _ in range(2)] == [[1, 0], [1, 0]]
    assert balancer.order()[0] == [0, 1]


@pytest.mark.parametrize(
    "weights, models, shares",
    [
        ([45, 45, 10], "mmm", {1: 90, 2: 10}),
        ([1, 1, 1, 1], "mmcc", {1: 50, 2: 25, 3: 25}),
        ([3, 1], "mm", {0: 75, 1: 25}),
    ],
)
def test_a_busy_endpoint_passes_its_share_only_to_its_equals(weights, models, shares):
    balancer = Balancer(weights, models, lambda: 0.0)
    with balancer.in_flight(0):
        assert Counter(balancer.order()[0][0] for _ in range(100)) == shares


def test_equal_endpoints_for_failover_are_ordered_by_their_calls_too():
    balancer = Balancer([1, 0, 0], ["m"] * 3, lambda: 0.0)
    with balancer.in_flight(0), balancer.in_flight(1):
        assert balancer.order()[0] == [0, 2, 1]


def test_an_endpoint_that_hangs_gets_one_call_at_a_time_after_growing_pauses():
    now_s = 0.0
    balancer = Balancer([1, 0], ["m"] * 2, lambda: now_s)
    for _ in range(FAILURES_TO_OPEN):
        balancer.failed(0, hung=True)
    for pause_s in (10, 20, 40, 80, 160, 300, 300):
        now_s += pause_s - 1
        assert balancer.order() == ([1], [0])
        now_s += 1
        assert balancer.order() == ([0, 1], [])
        balancer.started(0)
        with balancer.in_flight(0):
            now_s += 600
            assert balancer.order() == ([1], [0])
        balancer.failed(0, hung=True)
