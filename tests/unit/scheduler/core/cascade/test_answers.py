"""Comparing the answers of the two models."""

import pytest

from wsaios.scheduler.core.cascade.answers import answers_agree


@pytest.mark.parametrize(
    "cheap, expensive, agree",
    [
        ("true", "1", False),
        ("0.0", "false", False),
        ('{"a": [true]}', '{"a": [1]}', False),
        ('{"a": 1, "b": [true, null]}', '{"b": [true, null], "a": 1.0}', True),
        ('{"a": null}', "{}", False),
        ("[1]", "[1, 1]", False),
    ],
)
def test_answers_are_compared_as_json_values(cheap, expensive, agree):
    assert answers_agree(cheap, expensive.encode(), has_schema=True) is agree
