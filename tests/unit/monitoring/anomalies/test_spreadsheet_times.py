"""The times of a series are read as spreadsheets save them."""

from datetime import UTC, datetime

import pytest

from wsaios.kernel.errors import InputError
from wsaios.monitoring.anomalies.readers import read_table


def times_of(tmp_path, *times):
    path = tmp_path / "depth.csv"
    path.write_text("timestamp;value\n" + "".join(f"{each};5\n" for each in times))
    return read_table(path, "timestamp", "value").times


@pytest.mark.parametrize(
    "time", ["13/01/2026 18:00", "1/13/2026 6:00 PM", "13.01.2026 18:00", "2026/01/13 18:00", "46035.75", "46035,75"]
)
def test_a_time_is_read_as_a_spreadsheet_saves_it(tmp_path, time):
    assert times_of(tmp_path, time) == [datetime(2026, 1, 13, 18, tzinfo=UTC)]


def test_seconds_that_only_pass_through_the_range_of_excel_dates_stay_seconds(tmp_path):
    assert [each.timestamp() for each in times_of(tmp_path, 0, 46035)] == [0, 46035]


def test_ambiguous_dates_are_refused(tmp_path):
    with pytest.raises(InputError, match="the day or the month may come first"):
        times_of(tmp_path, "1/2/2026 18:00", "1/3/2026 18:00")
