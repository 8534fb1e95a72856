import asyncio
import threading

from wsaios.engines.tenant_threads import in_turn


async def test_work_of_one_key_occupies_one_thread_and_delays_no_other_key():
    release, started = threading.Event(), []

    def block(number):
        started.append(number)
        release.wait(60)

    blocked = asyncio.gather(*(in_turn("a", block, number) for number in range(100)))
    await asyncio.sleep(0)
    try:
        assert await asyncio.wait_for(in_turn("b", sum, [1, 2]), 30) == 3
        assert len(started) <= 1
    finally:
        release.set()
        await blocked
    assert started == list(range(100))
