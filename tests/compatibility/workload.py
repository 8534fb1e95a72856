"""The program that fills a fixture ledger. It prints the ids of its work as JSON. Arguments: URL scheduler|client."""

import asyncio
import json
import os
import signal
import socket
import sys
from datetime import UTC, datetime

from wsaios import Client, Context, FairShare, GiveUp, Limit, Rate, Scheduler, Settings, Workflow

FAR_FUTURE = datetime(2080, 1, 1, tzinfo=UTC)
RETENTION_S = 50 * 365 * 86_400  # finished work must not be pruned, however old the fixture gets


def double(n):
    return n * 2


def refuse(n):
    raise GiveUp(f"{n} is not wanted")


def divide(n):
    return 12 // n


def review(factor):
    flow = Workflow("review", input={"numbers": {"type": "array"}}, output="${steps.total.result}")
    flow.step("each", handler="double", foreach="input.numbers", args={"n": "${item}"})
    flow.step("approve", wait_for={"event": "approval"}, depends_on="each")
    total = f"${{(steps.each.result[0] + steps.each.result[1] + steps.approve.result) * {factor}}}"
    flow.step("total", handler="double", args={"n": total}, depends_on=["each", "approve"])
    return flow


async def until(read, expected):
    while await read() != expected:  # noqa: ASYNC110  # the public API has no signal for these states
        await asyncio.sleep(0.01)


async def add_finished_work(scheduler):
    work = {
        "succeeded": await scheduler.submit("double", {"n": 21}, priority=7, tenant="acme"),
        "failed": await scheduler.submit("refuse", {"n": 5}),
        "cancelled": await scheduler.submit("double", {"n": 0}, run_at=FAR_FUTURE),
    }
    await work["cancelled"].cancel("no longer needed")
    async for _ in scheduler.as_completed(work.values()):
        pass
    work["finished_batch"] = await scheduler.submit_many("divide", [{"n": n} for n in (4, 0, 6)], max_attempts=1)
    await work["finished_batch"].wait()
    return work


async def add_waiting_run(scheduler):
    await scheduler.publish(review(1), note="first", who="tester")
    run = await scheduler.run_workflow("review", input={"numbers": [1, 2]})

    async def states():
        return [step.state for step in await run.steps()]

    await until(states, ["succeeded", "waiting", "pending"])
    await scheduler.publish(review(10), note="second", who="tester")
    await scheduler.route("review", {1: 25, 2: 75})
    return run


async def add_settings(scheduler):
    await scheduler.order_by("deadline", fair_share=FairShare(weights={"acme": 3}))
    await scheduler.limit(Limit("tenant:acme", running={"tasks": 2}, rates={"requests": Rate(100, 60)}))
    await scheduler.triggers.cron("0 3 * * *", "double", {"n": 1}, tz="Europe/Berlin", name="nightly")
    await scheduler.triggers.pause("nightly")
    await scheduler.triggers.at(FAR_FUTURE, "double", {"n": 2}, name="once")
    await scheduler.triggers.on_event("upload", "double", where="event.data.n > 10", name="uploads")
    await scheduler.triggers.on_change("site.rank", "double", {"n": "${change.new}"}, name="ranks")
    scheduler.goals.add("提升排名", 8, cadence_s=3600)
    scheduler.goals.finish(scheduler.goals.add("finished goal"))
    scheduler.optimizer.init([{"actions": ["write", "publish"]}])
    scheduler.relations.add_entity("blog", "site", language="de")
    scheduler.relations.add_entity("shop", "site")
    scheduler.relations.add_link("blog", "shop", "links_to", {"weight": 2})
    await scheduler.flush()


async def fill_and_crash(url):
    scheduler = Scheduler(url, settings=Settings(retention_s=RETENTION_S, lease_s=1))
    started = asyncio.Semaphore(0)

    async def interrupted(n, context: Context):
        if n:
            context.save({"reached": n})
            started.release()
            await asyncio.Event().wait()
        return "before the crash"

    for function in (double, refuse, divide, interrupted):
        scheduler.add_handler(function.__name__, function)
    await scheduler.start()
    scheduler.state.set("site", {"rank": 5, "tags": ["ä", None, 1.5]})
    await scheduler.flush()
    work = await add_finished_work(scheduler)
    work["run"] = await add_waiting_run(scheduler)
    await add_settings(scheduler)

    work["in_flight"] = await scheduler.submit("interrupted", {"n": 1})
    work["at_most_once"] = await scheduler.submit("interrupted", {"n": 2}, delivery="at_most_once")
    work["batch"] = await scheduler.submit_many("interrupted", [{"n": 0}, {"n": 3}])
    await work["batch"][0].result()
    for _ in range(3):
        await started.acquire()
    work["dependent"] = await scheduler.submit("double", {"n": 4}, depends_on=[work["in_flight"]])
    work["far_future"] = await scheduler.submit("double", {"n": 5}, run_at=FAR_FUTURE)
    work["paused"] = await scheduler.submit("double", {"n": 6}, delay_s=2)
    await scheduler.pause(work["paused"].id)
    work["delayed"] = await scheduler.submit("double", {"n": 7}, delay_s=2)
    await scheduler.flush()
    ids = {name: each.id for name, each in work.items()}
    rows = {name: [work[name][row].id for row in range(work[name].length)] for name in ("batch", "finished_batch")}
    print(json.dumps(ids | {f"{name}_rows": each for name, each in rows.items()}), flush=True)
    os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    socket.gethostname = lambda: "example-host"  # a ledger records its owner's host
    ledger, role = sys.argv[1:]
    if role == "scheduler":
        asyncio.run(fill_and_crash(ledger))
    else:
        with Client(ledger) as client:
            print(json.dumps({"from_client": client.submit("double", {"n": 8}).id}))
