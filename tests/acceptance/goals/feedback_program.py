"""A scheduler that reports values for its own cycles, late and repeatedly, and prints what it sends."""

import asyncio
import random
import sys

from wsaios import Scheduler, Settings

MAX_DELAY = 500


async def report(scheduler, goal, rng, number):
    (cycle,) = await scheduler.goal_cycles(goal, before=number + 1, limit=1)
    task_id = rng.choice(cycle.tasks)
    values = {name: rng.randrange(10**6) for name in rng.sample(["rank", "clicks"], rng.choice([1, 2]))}
    for name, value in values.items():
        print("sent", task_id, name, value, flush=True)
    for _ in range(rng.choice([1, 2])):
        if rng.random() < 0.5:
            await asyncio.to_thread(scheduler.goals.feedback, task_id, **values)
        else:
            scheduler.goals.feedback(task_id, **values)
    for name, value in values.items():
        print("acknowledged", task_id, name, value, flush=True)


async def main(url, seed, cycles):
    rng = random.Random(seed)
    scheduler = Scheduler(url, settings=Settings(grace_s=5, lease_s=1.0))

    @scheduler.handler()
    async def publish(length):
        return length

    goal = scheduler.goals.add(
        "Rank",
        metric="feedback.clicks - feedback.rank + result",
        feedback=True,
        cadence_s=0.001,
        sampler="bandit",
        strategies=[{"actions": ["publish", "publish"], "params": {"length": {"low": 1, "high": 9}}}],
    )
    async with scheduler:
        while scheduler.on_standby or not scheduler.goals.get(goal)["cycles"]:  # noqa: ASYNC110  # no signal
            await asyncio.sleep(0.01)
        while (latest := scheduler.goals.get(goal)["cycles"]) < cycles:
            await report(scheduler, goal, rng, latest - rng.randint(0, min(MAX_DELAY, latest - 1)))
        await report(scheduler, goal, rng, max(1, latest - MAX_DELAY))
        # A report from a thread returns only when the values before it have been applied too.
        (first,) = await scheduler.goal_cycles(goal, before=2, limit=1)
        await asyncio.to_thread(scheduler.goals.feedback, first.tasks[0], rank=0)
        print("acknowledged", first.tasks[0], "rank", 0)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3])))
