import asyncio
import threading

import pytest

from wsaios.kernel.errors import NotRunning
from wsaios.scheduler.runtime.call_thread import CallThread


async def test_kinds_take_turns_and_all_queued_calls_run_after_a_stop():
    thread = CallThread("reader")
    thread.start()
    all_queued = threading.Event()
    order = []
    calls = [thread.call(all_queued.wait)]
    calls += [thread.call_in_turn("steps", order.append, number) for number in range(3)]
    calls += [thread.call_in_turn("keys", order.append, key) for key in "ab"]
    thread.stop()
    all_queued.set()
    await asyncio.gather(*calls)
    assert order == [0, "a", 1, "b", 2]
    with pytest.raises(NotRunning):
        await thread.call_in_turn("keys", order.append, "late")
