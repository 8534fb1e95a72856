"""Helpers for external strings."""

import pytest

from wsaios.kernel.codec.text import common_prefix


@pytest.mark.parametrize(
    "first, second, shared",
    [("tea", "team", "tea"), ("tea", "ten", "te"), ("tea", "tea", "tea"), ("tea", "sea", ""), ("tea", "", "")],
)
def test_the_common_prefix_ends_at_the_first_difference(first, second, shared):
    assert common_prefix(first, second) == common_prefix(second, first) == shared
