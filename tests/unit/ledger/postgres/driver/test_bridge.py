"""Blocking calls into the loop of the driver."""

import asyncio
import signal
import socket

import pytest

from wsaios.ledger.postgres.driver.bridge import Bridge


def test_ctrl_c_ends_the_call_in_order_and_the_next_one_finds_nothing_of_it() -> None:
    async def interrupted() -> None:
        try:
            signal.raise_signal(signal.SIGINT)
            seen.append("whole message")
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0)
            seen.append("undone")

    async def alone() -> int:
        return len(asyncio.all_tasks())

    bridge, seen = Bridge(), list[str]()
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            bridge.run(interrupted())
        assert (seen, bridge.run(alone())) == (["whole message", "undone"], 1)
    finally:
        signal.signal(signal.SIGINT, before)
        bridge.close()


@pytest.mark.parametrize("inside_a_loop", [False, True])
def test_closing_lets_a_leftover_task_close_its_socket(inside_a_loop):
    async def hold():
        transport, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, sock=near)
        try:
            connected.set()
            await asyncio.Event().wait()
        finally:
            transport.close()

    async def leave_a_task():
        tasks.append(asyncio.create_task(hold()))
        await connected.wait()

    async def close():
        bridge.close()

    bridge, connected, tasks = Bridge(), asyncio.Event(), []
    near, far = socket.socketpair()
    with near, far:
        bridge.run(leave_a_task())
        if inside_a_loop:
            asyncio.run(close())
        else:
            bridge.close()
        assert near.fileno() == -1
