"""A request to be suspended that is never answered."""

import asyncio
from concurrent.futures import Future
from types import SimpleNamespace

import pytest

from wsaios.engines.invoke.blocking import run_blocking
from wsaios.engines.invoke.durable.connection import Connection
from wsaios.kernel.functions.durable import StepRecord, StepWait
from wsaios.scheduler.requests import AwaitStep, SuspendCall


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_regular_function_whose_wait_ends_as_it_asks_to_be_suspended_is_not_suspended(is_cancelled):
    call = SimpleNamespace(cancelled=False)
    ended_wait = Future()

    def ask(_attempts, request):
        if not isinstance(request, SuspendCall):
            return ended_wait
        # A function that is cancelled meanwhile can't tell that from the suspension.
        call.cancelled = is_cancelled
        ended_wait.set_result(StepRecord("pause", "sleep", "succeeded"))
        return Future()

    owner = SimpleNamespace(ask_async=lambda *arguments, **_: asyncio.wrap_future(ask(*arguments)))
    connection = Connection(owner, [SimpleNamespace(task=1, fence=1)], call)
    connection.suspend_after_s = 0.0

    run_blocking(connection.wait(AwaitStep(1, 1, StepWait("pause", "sleep", seconds=1.0), [], {}, b"")))

    assert connection.suspended is is_cancelled
