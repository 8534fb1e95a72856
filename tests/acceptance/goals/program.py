"""A scheduler that pursues two goals until their metrics have been measured a given number of times."""

import asyncio
import sys

from wsaios import Scheduler, Settings


async def main(url, cycles):
    scheduler = Scheduler(url, settings=Settings(grace_s=5, lease_s=1.0))

    @scheduler.handler()
    async def draft(length):
        return {"length": length}

    @scheduler.handler()
    async def grade(length):
        return length

    steps = [{"id": "only", "handler": "grade", "args": {"length": "${ input.length }"}}]
    flow = {
        "name": "flow",
        "input": {"length": {"type": "integer"}},
        "steps": steps,
        "output": "${ steps.only.result }",
    }
    params = {"length": {"low": 1, "high": 9}}
    options = {"metric": "result", "cadence_s": 0.001, "sampler": "bandit"}
    async with scheduler:
        while scheduler.on_standby:  # noqa: ASYNC110  # the killed owner's lease runs out
            await asyncio.sleep(0.01)
        await scheduler.publish(flow)
        goals = [
            scheduler.goals.add("actions", strategies=[{"actions": ["draft", "grade"], "params": params}], **options),
            scheduler.goals.add("workflow", strategies=[{"workflow": "flow", "params": params}], **options),
        ]
        while min(scheduler.goals.get(goal)["cycles"] for goal in goals) < cycles:  # noqa: ASYNC110  # no signal
            await asyncio.sleep(0.005)
        for goal in goals:
            scheduler.goals.pause(goal)
        await scheduler.flush()
        while (await scheduler.overview()).live:  # noqa: ASYNC110  # the last cycles complete
            await asyncio.sleep(0.005)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], int(sys.argv[2])))
