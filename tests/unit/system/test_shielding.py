import asyncio

import pytest

from wsaios.system.shielding import shielded


async def test_it_returns_the_result_of_a_coroutine():
    assert await shielded(asyncio.sleep(0, "done")) == "done"


async def test_finished_work_lets_no_other_task_run_first():
    loop = asyncio.get_running_loop()
    work = loop.create_future()
    work.set_result(7)
    others = []
    loop.call_soon(others.append, "ran")
    assert (await shielded(work), others) == (7, [])


async def test_an_error_after_a_cancellation_reaches_the_other_waiter_and_is_not_logged(caplog):
    work = asyncio.get_running_loop().create_future()
    leaving, staying = (asyncio.create_task(shielded(work)) for _ in range(2))
    await asyncio.sleep(0)
    leaving.cancel()
    with pytest.raises(asyncio.CancelledError):
        await leaving

    work.set_exception(ValueError("no key"))
    with pytest.raises(ValueError, match="no key"):
        await staying
    assert not caplog.records
