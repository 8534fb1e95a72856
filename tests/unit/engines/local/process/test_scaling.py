from typing import Any

import pytest

from wsaios import LaneSpec, Processes, Scheduler
from wsaios.engines.local.process.scaling import Need, Shortage
from wsaios.kernel.errors import InvalidInput


def test_a_worker_is_needed_anew_whenever_it_has_done_its_share() -> None:
    need = Need(Processes(idle_s=60, utilisation=0.25), 0)
    until_s = []
    for now_s in (10, 20, 30, 40):
        need.worked(8, now_s)
        until_s.append(need.until_s)
    assert until_s == [60, 80, 80, 100]


@pytest.mark.parametrize(
    "options, words",
    [
        ({"wait_s": -1}, "wait_s"),
        ({"wait_s": 1, "backlog": 5}, "backlog"),
        ({"backlog": 2}, "without wait_s"),
        ({"idle_s": 1, "utilisation": 20}, "from 0 to below 1"),
        ({"utilisation": 0.2}, "without idle_s"),
    ],
)
def test_a_rule_that_could_not_work_is_refused(options: dict[str, Any], words: str) -> None:
    with pytest.raises(InvalidInput, match=words):
        Scheduler("sqlite:///:memory:", lanes={"pool": LaneSpec("pool", 4, "process", Processes(**options))})


@pytest.mark.parametrize("waits_s, grown", [(0.049, [5, 10]), (0.02, [])])
def test_a_pool_grows_when_calls_wait_all_the_time_though_none_for_long(waits_s: float, grown: list[int]) -> None:
    shortage, times = Shortage(Processes(wait_s=0.2)), []
    for call in range(12):
        now_s = call / 20
        if not shortage.grows_in_s(1, 1, now_s):
            times.append(call)
        shortage.over(now_s + waits_s)
    assert times == grown
