"""A listener that waits for NOTIFY can be stopped at any moment."""

import asyncio

import pytest

from wsaios.transport.postgres.notify import Wakeup


@pytest.mark.parametrize("turns", range(6))
async def test_a_listener_that_is_woken_and_stopped_at_the_same_time_stops(turns: int) -> None:
    alarm = Wakeup()
    waiting = asyncio.ensure_future(alarm.wait(30.0))
    for _ in range(5):
        await asyncio.sleep(0)
    alarm.wake()
    for _ in range(turns):
        await asyncio.sleep(0)
    if waiting.cancel():
        with pytest.raises(asyncio.CancelledError):
            await waiting


async def test_a_listener_without_notifications_polls() -> None:
    alarm = Wakeup()
    looking = asyncio.ensure_future(alarm.wait(0.01))
    done, _ = await asyncio.wait((looking,), timeout=30)
    assert looking in done
