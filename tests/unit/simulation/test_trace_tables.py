"""A trace is the same however its table, its numbers and its times are written."""

import pytest

from wsaios.kernel.errors import InputError
from wsaios.simulation.trace import TraceOptions
from wsaios.simulation.trace_files import read_trace


@pytest.fixture
def read(tmp_path):
    def read(text, dates=None):
        (tmp_path / "trace").write_text(text, encoding="utf-8")
        notes = []
        jobs = read_trace(str(tmp_path / "trace"), TraceOptions(), dates=dates, on_note=notes.append).jobs
        return [
            ((job.arrival_us - jobs[0].arrival_us) / 1e6, job.service_us / 1e6, job.priority) for job in jobs
        ], notes

    return read


@pytest.mark.parametrize(
    "text",
    [
        "\nMy trace\nArrival,Service,Priority,request\n0,4.5,20.0,a\n1,1300,NaN,b\n",
        "arrival;service;priority\n0;4,5;20\n1;1.300;\n",
        '{"arrival": 0, "service": 4.5, "priority": 20}\n{"arrival": 1, "service": 1300, "priority": NaN}\n',
        '{"arrival": [0, 1], "service": [4.5, 1300], "priority": [20, null]}',
    ],
)
def test_the_table_may_be_saved_in_any_way(read, text):
    assert read(text)[0] == [(0, 4.5, 20), (1, 1300, 0)]


@pytest.mark.parametrize(
    "first, second",
    [
        ("2026/3/12 0:00", "2026/3/13 13:01:00"),
        ("12.03.2026", "13.03.26 13:01"),
        ("12/03/2026 00:00", "13/03/2026 13:01"),
        ("3/12/2026 12:00 AM", "3/13/26 1:01:00 PM"),
        ("12-Mar-2026", '"March 13, 2026 13:01"'),
        ('"Thu, 12 Mar 2026 00:00:00 GMT"', "2026-03-13 14:01:00 +0100"),
        ("2026年3月12日", "2026-03-13 13:01:00 UTC"),
        ("46093", "46094.5423611111"),
    ],
)
def test_dates_may_have_any_common_spelling(read, first, second):
    assert read(f"arrival,service\n{first},1\n{second},1\n")[0][1][0] == 37 * 3600 + 60


def test_ambiguous_times_name_the_option_that_settles_them(read):
    slashes, numbers = "arrival,service\n1/2/2026,1\n1/3/2026,1\n", "arrival,service\n46093,1\n46093.5,1\n"
    with pytest.raises(InputError, match=r'line 2, field arrival: .*dates="day-first"'):
        read(slashes)
    assert [read(slashes, each)[0][1][0] / 86_400 for each in ("day-first", "month-first")] == [28, 1]
    jobs, (note,) = read(numbers)
    assert (jobs[1][0], read(numbers, "excel")[0][1][0]) == (0.5, 43_200)
    assert 'dates="excel"' in note


def test_mooncake_times_are_milliseconds_and_never_excel_dates(read):
    line = '{"timestamp": %d, "input_length": 1000, "output_length": 10, "hash_ids": [0, 1]}\n'
    assert read(line % 40_000 + line % 41_500) == ([(0, 0.46, 0), (1.5, 0.46, 0)], [])
