"""What a call may still begin once its function has ended, and what it reports after losing its connection."""

import asyncio
from types import SimpleNamespace

import pytest

from wsaios.engines.invoke.durable.call_status import CallStatus
from wsaios.engines.invoke.durable.names import ENCLOSING, Enclosing, StepNames
from wsaios.engines.invoke.durable.stopping import Stopping
from wsaios.kernel.functions.clean_ups import CleanUpReport


def status_of_coroutine():
    call = SimpleNamespace(cancelled=False, root=asyncio.current_task())
    return CallStatus(None, [SimpleNamespace(task=1, fence=1)], call)


@pytest.mark.parametrize("kind", ["step", "call", "wait_for"])
async def test_only_the_steps_inside_running_ones_begin_after_the_function_has_failed(kind):
    status = status_of_coroutine()
    status.finishing = True
    stopping = Stopping(status)
    with pytest.raises(asyncio.CancelledError):
        stopping.admit("ship", kind, 1, is_replaying=False)
    ENCLOSING.set(Enclosing(StepNames(), "pack", "pack"))
    stopping.admit("pack/weigh", kind, 1, is_replaying=False)


async def test_a_clean_up_that_has_lost_its_connection_is_cut_short_even_if_the_function_returns():
    status = status_of_coroutine()
    status.cleaning_up = True
    stopping = Stopping(status)
    assert stopping.report(None, is_replaying=False) == CleanUpReport.FINISHED
    status.connection.close()
    assert stopping.report(None, is_replaying=False) == CleanUpReport.CUT_SHORT
