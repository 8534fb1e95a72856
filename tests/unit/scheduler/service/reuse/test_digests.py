"""Requests that a server takes alike have one digest."""

from wsaios.scheduler.service.reuse.digests import request_of


def test_a_whole_number_is_the_same_parameter_with_and_without_a_point():
    zero, with_point, half = (request_of({"prompt": "a", "params": {"temperature": each}}) for each in (0, 0.0, 0.5))
    assert zero == with_point != half
