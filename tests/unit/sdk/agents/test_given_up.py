"""Which requests are recorded as given up when a block ends with an error."""

import asyncio
from contextlib import suppress

import pytest

from wsaios.kernel.functions.step_names import ABANDONED, TAKEN_UP
from wsaios.sdk.agents.given_up import UnansweredRequests


def cancel(requests, name, *, offers_tools=False, is_held=False):
    cancellation = asyncio.CancelledError()
    with suppress(asyncio.CancelledError), requests.waiting(name, offers_tools=offers_tools, is_held=is_held):
        raise cancellation
    return cancellation


@pytest.mark.parametrize(
    "error, names",
    [
        (ValueError(), ["cancelled", "running with tools"]),
        (ExceptionGroup("branches", [ValueError()]), ["running with tools"]),
        (TimeoutError(), []),
    ],
)
def test_the_error_decides_which_requests_are_abandoned(error, names):
    requests = UnansweredRequests()
    with requests.waiting("answered", offers_tools=True, is_held=False):
        pass
    cancel(requests, "cancelled")
    with (
        requests.waiting("running", offers_tools=False, is_held=False),
        requests.waiting("running with tools", offers_tools=True, is_held=False),
    ):
        assert requests.records_after(error) == [name + ABANDONED for name in names]


@pytest.mark.parametrize("is_held, records", [(True, ["timed out" + TAKEN_UP]), (False, [])])
def test_only_the_hold_that_has_run_into_the_timeout_ends(is_held, records):
    requests = UnansweredRequests()
    cancel(requests, "lost its race", is_held=True)
    error = TimeoutError()
    error.__cause__ = cancel(requests, "timed out", is_held=is_held)

    assert requests.records_after(error) == records
