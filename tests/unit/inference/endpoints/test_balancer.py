"""Weights and circuit breakers, on a clock that the test controls."""

from collections import Counter

import pytest

from wsaios import ModelInput
from wsaios.config.sections.models import EndpointConfig
from wsaios.inference.endpoints.balancer import Balancer
from wsaios.inference.endpoints.prefixes import prefixes_of
from wsaios.inference.endpoints.state import FAILURES_TO_OPEN, OPEN_S, EndpointState

SYSTEM = "Follow the rules. " * 3000


def balancer_of(weights, models, now_s=lambda: 0.0, slots=None, running=96):
    endpoints = [
        EndpointState(EndpointConfig(base_url="", weight=weight, model=model, running=own_slots))
        for weight, model, own_slots in zip(weights, models, slots or [None] * len(weights), strict=True)
    ]
    return Balancer(endpoints, running, now_s)


def send(balancer, *texts, stays=False):
    """Return the endpoint that gets a call with these messages. If it `stays`, the call never ends."""
    prefixes = prefixes_of(ModelInput([{"role": "user", "content": text} for text in texts]))
    index = balancer.order((), prefixes)[0][0]
    balancer.started(index, prefixes)
    if stays:
        balancer.in_flight(index).__enter__()
    return index


def test_first_choices_are_interleaved_by_weight_and_never_have_weight_zero():
    balancer = balancer_of([2, 1, 0], ["m"] * 3, lambda: 0.0)
    assert [balancer.order()[0] for _ in range(3)] == [[0, 1, 2], [1, 0, 2], [0, 1, 2]]


def test_only_consecutive_failures_open_a_circuit():
    balancer = balancer_of([1, 0], ["m"] * 2, lambda: 0.0)
    for _ in range(2 * FAILURES_TO_OPEN):
        assert not balancer.failed(0)
        balancer.succeeded(0)
    assert balancer.order() == ([0, 1], [])


def test_an_open_circuit_admits_one_probe_per_period_until_one_succeeds():
    now_s = 0.0
    balancer = balancer_of([1, 0], ["m"] * 2, lambda: now_s)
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
    balancer = balancer_of([1, 1], ["m"] * 2, lambda: 0.0)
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
    balancer = balancer_of(weights, models, lambda: 0.0)
    with balancer.in_flight(0):
        assert Counter(balancer.order()[0][0] for _ in range(100)) == shares


def test_equal_endpoints_for_failover_are_ordered_by_their_calls_too():
    balancer = balancer_of([1, 0, 0], ["m"] * 3, lambda: 0.0)
    with balancer.in_flight(0), balancer.in_flight(1):
        assert balancer.order()[0] == [0, 2, 1]


def test_an_endpoint_that_hangs_gets_one_call_at_a_time_after_growing_pauses():
    now_s = 0.0
    balancer = balancer_of([1, 0], ["m"] * 2, lambda: now_s)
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


@pytest.mark.parametrize("slots", [None, [64, 8, 2]])
@pytest.mark.parametrize("repeats", [1, 500])
def test_the_turns_of_a_conversation_stay_on_its_server(slots, repeats):
    balancer = balancer_of([1] * 3, "mmm", slots=slots)
    for person in range(4):
        texts = [f"{person} says {turn}. " * repeats for turn in range(6)]
        assert len({send(balancer, *texts[:turns]) for turns in range(1, 7)}) == 1


def test_a_shared_system_text_spreads_long_before_a_server_is_full():
    balancer = balancer_of([1] * 3, "mmm")
    assert Counter(send(balancer, SYSTEM, str(row), stays=True) for row in range(9)) == {0: 3, 1: 3, 2: 3}


@pytest.mark.parametrize("texts", [(), (SYSTEM,)], ids=["by load", "by prefix"])
@pytest.mark.parametrize("weights", [[1, 1, 0], [1, 5, 0]])
def test_no_server_gets_more_than_its_slots_while_another_has_room(texts, weights):
    balancer = balancer_of(weights, "mmm", slots=[24, 8, None], running=32)
    assert Counter(send(balancer, *texts, stays=True) for _ in range(32)) == {0: 24, 1: 8}


def test_prefixes_leave_the_shares_of_weights_and_canaries_alone():
    balancer = balancer_of([2, 2, 1, 2, 0], "mmmcm")
    assert Counter(send(balancer, SYSTEM) for _ in range(70)) == {0: 40, 2: 10, 3: 20}


def test_a_server_that_has_read_nothing_still_gets_its_probe():
    now_s = 0.0
    balancer = balancer_of([1, 1], "mm", lambda: now_s)
    for _ in range(FAILURES_TO_OPEN):
        balancer.failed(0)
    assert send(balancer, SYSTEM) == 1
    now_s += OPEN_S
    assert [send(balancer, SYSTEM) for _ in range(2)] == [0, 1]
