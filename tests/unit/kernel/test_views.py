"""Conversions for display."""

from datetime import UTC, datetime

import pytest

from wsaios.kernel.reports.views import moment


@pytest.mark.parametrize("year", [1900, 2026, 9000])
def test_a_time_of_any_year_is_converted_exactly(year):
    at = datetime(year, 1, 2, tzinfo=UTC)
    assert moment(int(at.timestamp()) * 1_000_000 + 1) == at.replace(microsecond=1)
