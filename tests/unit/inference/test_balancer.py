"""Weights and circuit breakers, on a clock that the test controls."""

from wsaios.inference.openai.balancer import FAILURES_TO_OPEN, OPEN_S, Balancer


def test_first_choices_are_interleaved_by_weight_and_never_have_weight_zero():
    balancer = Balancer([2, 1, 0], lambda: 0.0)
    assert [balancer.order()[0] for _ in range(3)] == [[0, 1, 2], [1, 0, 2], [0, 1, 2]]


def test_only_consecutive_failures_open_a_circuit():
    balancer = Balancer([1, 0], lambda: 0.0)
    for _ in range(2 * FAILURES_TO_OPEN):
        assert not balancer.failed(0)
        balancer.succeeded(0)
    assert balancer.order() == ([0, 1], [])


def test_an_open_circuit_admits_one_probe_per_period_until_one_succeeds():
    now_s = 0.0
    balancer = Balancer([1, 0], lambda: now_s)
    for _ in range(FAILURES_TO_OPEN):
        balancer.failed(0)
    assert balancer.order() == ([1], [0])
    now_s += OPEN_S
    assert balancer.order() == ([0, 1], [])
    balancer.started(0)
    assert balancer.order() == ([1], [0])
    balancer.succeeded(0)
    assert balancer.order() == ([0, 1], [])
