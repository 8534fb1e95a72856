"""The program that fills a fixture ledger with a provider's answers. It prints its ids as JSON. Argument: URL."""

import asyncio
import base64
import json
import os
import signal
import socket
import sys
from contextlib import suppress

from wsaios import Context, Scheduler, Settings, errors

LIFETIME_S = 50 * 365 * 86_400  # nothing may expire, however old the fixture gets
PRICE = {"input": 1000, "output": 1000}  # a call costs 0.009
PNG = "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="
CHAIN = {
    "model": "big",
    "prompt": "chain {n}",
    "system": "Be brief.",
    "schema": {"type": "object", "properties": {"label": {"type": "string"}}, "required": ["label"]},
    "params": {"temperature": 0},
    "then": "model/judge",
    "then_prompt": "judge {n} for {result.label}",
}
ATTACH = {"model": "big", "prompt": "attach {n}", "attach": "photo"}
CHEAP = {"model": "big", "prompt": "cheap {n}", "cheap_model": "mini"}
PHOTOS = [{"n": n, "photo": base64.b64decode(PNG) + bytes([n])} for n in range(8)]
CHEAP_ROWS = 150
steps_run = []


def numbers(count):
    return [{"n": n} for n in range(count)]


def note(name, value):
    steps_run.append(name)
    return value


async def order(context: Context):
    quote = await context.step("quote", note, "quote", {"price": 7})
    text = await context.call("ask", "model/big", {"prompt": "function"})
    approval = await context.wait_for("approval")
    return [quote, text, await context.step("ship", note, "ship", approval)]


def new_scheduler(url, settings):
    scheduler = Scheduler(url, settings=settings)
    scheduler.add_model("big", price=PRICE, running=2)
    scheduler.add_model("judge", price=PRICE)
    scheduler.add_model("mini", price={"input": 1, "output": 1})
    scheduler.add_model("cached", price=PRICE, cache=True, cache_ttl_s=LIFETIME_S)
    scheduler.add_handler("order", order)
    return scheduler


async def until(read, condition):
    while not condition(await read()):  # noqa: ASYNC110  # the API has no signal for these states
        await asyncio.sleep(0.02)


async def stop_at_cap(scheduler, rows, options, max_cost):
    with suppress(errors.BatchStopped):
        await scheduler.map(rows, quiet=True, max_cost=max_cost, **options)
        raise AssertionError("the batch has finished")


async def fill_and_crash(url):
    scheduler = new_scheduler(url, Settings(retention_s=LIFETIME_S, lease_s=1))
    await scheduler.start()
    await scheduler.map(numbers(3), quiet=True, **CHAIN)
    await stop_at_cap(scheduler, PHOTOS, ATTACH, 0.03)
    await stop_at_cap(scheduler, numbers(CHEAP_ROWS), CHEAP, 0.3)
    await (await scheduler.submit("model/cached", {"prompt": "cached"})).result()
    function = await scheduler.submit("order")
    await until(function.steps, lambda steps: ("wait_for", "waiting") in [(each.kind, each.state) for each in steps])
    batch = await scheduler.submit_many("model/big", numbers(4), prompt="provider {n}", provider_batch=True)
    await until(batch.status, lambda status: any(each.id for each in status.provider_batches))
    await scheduler.flush()
    print(json.dumps({"function": function.id, "provider_batch": batch.id}), flush=True)
    os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    socket.gethostname = lambda: "example-host"  # a ledger records its owner's host
    asyncio.run(fill_and_crash(sys.argv[1]))
