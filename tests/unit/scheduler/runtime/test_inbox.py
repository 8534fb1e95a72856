import pytest

from wsaios.kernel.ports.engine import Ended, Verdict
from wsaios.kernel.ports.events import Reported, Submit
from wsaios.scheduler.runtime.commit_pipeline import RESULT_BYTES, PendingCommit, reports_in
from wsaios.scheduler.runtime.inbox import Inbox


@pytest.mark.parametrize(
    "ends, running, backlog, first",
    [(10, 10, True, 10), (100, 100, True, 50), (100, 100, False, 100), (600, 600, False, 300), (600, 2000, True, 600)],
)
def test_ends_that_come_all_at_once_are_taken_in_two_waves(ends: int, running: int, backlog: bool, first: int) -> None:
    inbox, told = Inbox(), Reported(None, [Ended(task, 1, Verdict.SUCCEEDED) for task in range(ends)])
    inbox.post(told, 0, 0)
    assert reports_in(inbox.take_some(PendingCommit(), running, lambda: backlog)) == told.reports[:first]
    assert inbox.reports() == told.reports[first:]


def test_large_results_are_spread_over_commits_and_acknowledged_with_the_last() -> None:
    inbox, pending, result = Inbox(), PendingCommit(), bytes(RESULT_BYTES // 4)
    told = Reported("token", [Ended(task, 1, Verdict.SUCCEEDED, result) for task in range(6)])
    inbox.post(told, 0, 0)
    inbox.post(Submit("later", []), 0, 0)
    assert inbox.take_some(pending, 6, bool) == [Reported(None, told.reports[:4]), Submit("later", [])]
    assert inbox.take_some(pending, 2, bool) == []
    assert inbox.take_some(PendingCommit(), 2, bool) == [Reported("token", told.reports[4:])]
