"""A function with a race of two waits and two models. As a program it suspends that function, or finishes it.

Run ``events_workload.py suspend LEDGER`` with release 0.8.0, then ``finish LEDGER TASK`` with that or a later one.
"""

import asyncio
import json
import sys

from pydantic import BaseModel

from wsaios import Context, Scheduler


class Update(BaseModel):
    name: str | None = None
    city: str | None = None


def extract() -> Update:
    return Update(name="Mart")


async def converse(context: Context):
    waits = [asyncio.ensure_future(context.wait_for(name)) for name in ("message", "upload")]
    done, others = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    for other in others:
        other.cancel()
    await asyncio.gather(*others, return_exceptions=True)
    received = [wait.result() for wait in waits if wait in done]
    received.append(await context.wait_for("upload"))
    models = [await context.step("extract", extract), await context.wait_for("correction", result_type=Update)]
    await context.wait_for("go")
    received.append(await context.wait_for("upload"))
    return {"received": received, "models": [model.model_dump(exclude_unset=True) for model in models]}


def lose_the_first_upload():
    """Let the first wait for an upload take its event, and never get its answer."""
    from wsaios.engines.local.owner import LocalOwner  # noqa: PLC0415  # only the earlier release has it

    answer = LocalOwner._answer  # noqa: SLF001
    has_taken = asyncio.Event()

    async def delayed(owner, attempts, request):
        step = await answer(owner, attempts, request)
        # The module of this class differs among the releases.
        name = request.wait.name if type(request).__name__ == "AwaitStep" else ""
        if name == "upload":
            has_taken.set()
            await asyncio.Event().wait()
        if name == "message":
            await has_taken.wait()
        return step

    LocalOwner._answer = delayed  # noqa: SLF001


async def suspend(scheduler):
    lose_the_first_upload()
    await scheduler.pause("all")
    task = await scheduler.submit("converse")
    await task.signal("message", "hello")
    await task.signal("correction", Update(name="Shop"))
    await task.signal("misspelt")
    for number in (1, 2, 3):
        await task.signal("upload", number)
    await scheduler.resume("all")
    while (await task.why()).detail != "waits for the event 'go'":  # noqa: ASYNC110
        await asyncio.sleep(0.05)
    return task.id


async def finish(scheduler, task_id):
    await scheduler.signal_task(task_id, "go")
    return await scheduler.result(task_id, timeout_s=60)


async def main(verb, ledger, *task_id):
    scheduler = Scheduler(ledger)
    scheduler.add_handler("converse", converse)
    async with scheduler:
        return await {"suspend": suspend, "finish": finish}[verb](scheduler, *task_id)


if __name__ == "__main__":
    print(json.dumps(asyncio.run(main(*sys.argv[1:]))))
