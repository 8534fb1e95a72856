"""A regular handler's own steps, beside the requests of its block."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S, suspended
from tests.integration.sdk.agents.helpers import ask, ask_blocking, failure_of, run_twice, start
from wsaios import Context
from wsaios.clients import durable


async def test_blocking_steps_and_waits_alternate_with_requests(scheduler, service):
    def handler(context: Context):
        with durable(context):
            for number in range(10):
                ask_blocking(f"question {number}")
                threads.append((context.blocking.step("thread", threading.get_ident), threading.get_ident()))
            return context.blocking.wait_for("go"), context.blocking.step("nested", ask_blocking, "Peru")

    threads = []
    task = await start(scheduler, handler)
    await suspended(task)
    await task.signal("go", 1)

    assert await task.result(LIMIT_S) == [1, "Lima"]
    assert len(service.requests) == 11
    assert all(of_step == of_handler for of_step, of_handler in threads[:10])


@pytest.mark.parametrize("block_is_outside", [True, False])
async def test_steps_on_the_handlers_own_loop_run_beside_requests(scheduler, service, block_is_outside):
    async def runs_on(loop):
        return asyncio.get_running_loop() is loop

    async def branches(context):
        loop = asyncio.get_running_loop()
        steps = [context.step(f"step {number}", runs_on, loop) for number in range(5)]
        return await asyncio.gather(ask("Peru"), *steps, asyncio.to_thread(ask_blocking, "Japan"))

    async def in_block(context):
        with durable(context):
            return await branches(context)

    def function(context, _):
        if not block_is_outside:
            return asyncio.run(in_block(context))
        with durable(context):
            return asyncio.run(branches(context))

    assert await run_twice(scheduler, function) == [["Lima", *[True] * 5, "Tokyo"]] * 2
    assert len(service.requests) == 2


async def test_blocks_on_the_loops_of_two_threads_are_an_error(scheduler):
    async def first(context):
        with durable(context), ThreadPoolExecutor() as pool:
            await asyncio.wrap_future(pool.submit(asyncio.run, second(context)))

    async def second(context):
        with durable(context):
            await ask("Peru")

    def handler(context: Context):
        asyncio.run(first(context))

    assert "another thread's event loop" in (await failure_of(await start(scheduler, handler))).message


async def test_threads_without_loops_may_each_have_a_block_open(scheduler):
    both_open = threading.Barrier(2, timeout=LIMIT_S)

    def handler(context: Context):
        def serve(country):
            with durable(context):
                both_open.wait()
                return ask_blocking(country)

        with ThreadPoolExecutor(2) as pool:
            return list(pool.map(serve, ["Peru", "Peru"]))

    assert await (await start(scheduler, handler)).result(LIMIT_S) == ["Lima", "Lima"]
