"""The stored form of where a durable function has stopped."""

import pytest

from wsaios.kernel.functions.stop_report import StopReport, decode_stop


@pytest.mark.parametrize(
    "entries, report",
    [
        ((), StopReport()),
        (("pay", "\x1ein stepship"), StopReport(failed=("pay",), interrupted=("ship",))),
        (("\x1ein step", "\x1eclean-up tried"), StopReport(before_step=True, clean_up="tried")),
        (("\x1eat await", "\x1eno clean-up"), StopReport(at_await=True, clean_up="none")),
        (("\x1ebetween steps", "\x1eclean-up left"), StopReport(between_steps=True, clean_up="left")),
    ],
)
def test_a_report_keeps_its_released_form(entries, report):
    assert decode_stop(entries) == report
    assert report.encode() == entries


def test_an_entry_of_a_later_release_is_ignored():
    assert decode_stop(("pay", "\x1esomething new")) == StopReport(failed=("pay",))
