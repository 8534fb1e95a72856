"""The scheduler behind the tests of figures and states."""

import asyncio

from wsaios import Scheduler

scheduler = Scheduler(grace_s=0.1, config="wsaios.toml")
SEEN = set()


@scheduler.handler()
async def agent(models: list[str], context):
    return [await context.call(model, f"model/{model}", {"prompt": "order 1"}) for model in models]


@scheduler.handler(max_attempts=1)
async def second_time(name: str):
    if name not in SEEN:
        SEEN.add(name)
        raise ValueError(name)
    return "at last"


@scheduler.handler(max_attempts=1)
async def release():
    await asyncio.sleep(2)
    raise ValueError("the seat is gone")


@scheduler.handler()
async def book(context):
    async with context.on_cancel("release", release, {}):
        await context.wait_for("paid")


@scheduler.handler()
async def measure(level: int, context):
    context.used(tokens=1)
    return {"score": 1 + level / 1000}


scheduler.rules.add("enough", when="goal.cycles >= 30", then={"forbid": "measure"})
scheduler.goals.add(
    "Tune",
    metric="result.score",
    cumulative=False,
    strategies=[{"actions": ["measure"], "params": {"level": [4, 1, 3]}}],
    sampler="bandit",
    cadence_s=0.001,
)
