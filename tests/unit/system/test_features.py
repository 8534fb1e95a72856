"""Features that need POSIX are refused by name on Windows."""

import pytest

from wsaios import Scheduler, errors
from wsaios.system import features


@pytest.fixture(autouse=True)
def _without_the_process_lane(monkeypatch):
    monkeypatch.setattr(features, "UNAVAILABLE", (features.PROCESS_LANE,))


def double(n):
    return 2 * n


def test_a_handler_in_the_process_lane_is_refused():
    with pytest.raises(errors.InvalidInput, match="the process lane is not available on Windows"):
        Scheduler(":memory:").add_handler("double", double, lane="process")


def test_settings_of_the_process_lane_are_refused():
    with pytest.raises(errors.InvalidInput, match="the process lane is not available on Windows"):
        Scheduler(":memory:", lanes={"process": 2})
