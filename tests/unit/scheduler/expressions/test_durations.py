"""The warnings about literals of ``duration``."""

import pytest

from wsaios.scheduler.expressions import Cel
from wsaios.scheduler.expressions.durations import duration_warnings


@pytest.mark.parametrize(
    "text, words",
    [("1h 30m", "means 3600s"), ("1month", "means 60s"), ("1h30", "means 3600s"), ("7d", "not a valid duration")],
)
def test_a_literal_that_is_not_read_whole_gets_a_warning(text, words):
    (warning,) = duration_warnings(f'input.age > duration("{text}")', Cel())
    assert words in warning


@pytest.mark.parametrize("argument", ["'1h30m'", "'-1.5s'", "r'10ms'", "'0'", "input.text", "'1' + 'h'"])
def test_a_valid_or_computed_duration_gets_none(argument):
    assert list(duration_warnings(f"duration({argument})", Cel())) == []
