"""Several runs in one folder on Windows."""

from functools import partial

from tests.acceptance.batch.three_runs import check_three_runs


def test_three_runs_with_two_models_are_killed_or_end_in_any_order(windows, service):
    check_three_runs(windows.folder, service, partial(windows.started, "python", "-m", "wsaios"), seed=5)
