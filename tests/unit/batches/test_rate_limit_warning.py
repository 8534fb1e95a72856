"""The warning of a run that gets only rate limits."""

import pytest

from wsaios.batches.hosts.rate_limit_warning import RateLimitWarning
from wsaios.kernel.costs.usage import Spend
from wsaios.kernel.reports.batch_progress import BatchProgress
from wsaios.kernel.states import State
from wsaios.kernel.tasks.task import Batch, BatchState
from wsaios.scheduler.service.inspection.batch_views import batch_view


def progress(succeeded=2, reused=0, tokens=10, rate_limit="limit: 0"):
    batch = Batch(1, BatchState.SEALED, "model/m", "default", 0, meta={"reused": reused})
    batch.ended[State.SUCCEEDED] = succeeded
    return BatchProgress(batch_view(batch, set()), Spend(tokens=tokens), rate_limit=rate_limit)


@pytest.mark.parametrize(
    "later, count",
    [
        ({}, 1),
        ({"succeeded": 5, "reused": 3}, 1),
        ({"succeeded": 3}, 0),
        ({"tokens": 20}, 0),
        ({"rate_limit": None}, 0),
    ],
)
def test_it_warns_once_at_the_outage_timeout_unless_this_run_has_had_an_answer(later, count):
    warnings = []
    warning = RateLimitWarning(warnings.append)
    warning.report(progress(), 0)
    warning.report(progress(), 599)
    assert not warnings
    warning.report(progress(**later), 600)
    warning.report(progress(**later), 1800)
    assert len(warnings) == count
