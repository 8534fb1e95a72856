"""Requests that a server takes alike have one digest."""

import numpy as np
import pytest

from wsaios.kernel.batches.answer_index import Completion, IndexEntry
from wsaios.scheduler.service.reuse.digests import ModelScope, fingerprint_with, is_valid_under, request_of


def test_a_whole_number_is_the_same_parameter_with_and_without_a_point():
    zero, with_point, half = (request_of({"prompt": "a", "params": {"temperature": each}}) for each in (0, 0.0, 0.5))
    assert zero == with_point != half


def test_max_output_tokens_is_a_token_limit_only_in_a_whole_request():
    # A chat server may ignore it, so the answer does not keep to a later `max_tokens` of the same size.
    ignored, kept = (request_of({"prompt": "a", "params": {name: 5}}) for name in ("max_output_tokens", "max_tokens"))
    assert ignored.key() != kept.key()
    assert request_of({"url": "/v1/responses", "body": {"input": "a", "max_output_tokens": 5}}).token_limit == 5


def test_a_models_parameter_may_be_a_numpy_float():
    plain, from_numpy = ({"params": {"temperature": each}} for each in (0.7, np.float64(0.7)))
    assert fingerprint_with("model", from_numpy) == fingerprint_with("model", plain)


def test_an_unlimited_answer_is_not_taken_for_one_whose_row_replaces_that_default():
    def digest(of_model, of_row):
        scope = ModelScope("", [fingerprint_with("model", {"params": {"max_tokens": of_model}})])
        return scope.entry(1, 1, "", request_of({"prompt": "a", "params": {"max_tokens": of_row}})).digest

    assert digest(-1, 50) == digest(50, 50) != digest(50, -1)


def test_without_a_finish_reason_only_an_answer_shorter_than_its_limit_holds_under_another():
    def holds(output_tokens, asked_under):
        entry = IndexEntry(1, 1, "", token_limit=asked_under, completion=Completion(output_tokens=output_tokens))
        return is_valid_under(entry, 100)

    assert [holds(9, 10), holds(9, 0), holds(10, 10), holds(0, 10)] == [True, True, False, False]


@pytest.mark.parametrize("limit, valid", [(99, False), (100, True), (101, True)])
def test_an_answer_of_unknown_length_is_not_reused_under_a_lower_limit(limit, valid):
    entry = IndexEntry(1, 1, "", token_limit=100, completion=Completion(finish_reason="stop", output_tokens=0))
    assert is_valid_under(entry, limit) == valid


def digest_of(row, defaults=None):
    scope = ModelScope("a", [fingerprint_with("model", defaults or {})])
    return scope.entry(1, 1, "", request_of({"prompt": "a"} | row)).digest


@pytest.mark.parametrize(
    "one, other",
    [
        ({"system": "be brief"}, {"system": "be kind"}),
        ({"params": {"seed": 1}}, {"params": {"seed": 2}}),
        ({"params": {"seed": 1}}, {"params": {"top_p": 1, "seed": 1}}),
        ({"schema": {"properties": {"a": {}, "b": {}}}}, {"schema": {"properties": {"b": {}, "a": {}}}}),
    ],
)
def test_a_setting_counts_wherever_it_is_given_and_the_rows_wins(one, other):
    assert digest_of(one) != digest_of(other)
    assert digest_of({}, defaults=one) == digest_of(one)
    assert digest_of(other, defaults=one) == digest_of(other)


@pytest.mark.parametrize("limit, valid", [(99, False), (100, True), (101, True), (0, True)])
def test_an_answer_that_is_still_owed_counts_only_under_the_same_or_a_higher_limit(limit, valid):
    assert is_valid_under(IndexEntry(1, 1, "", token_limit=100), limit) == valid
