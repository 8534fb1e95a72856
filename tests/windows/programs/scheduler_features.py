"""Use both lanes, a workflow, a trigger and a goal, and print their results."""

import asyncio
import json
import threading
from pathlib import Path

from wsaios import Scheduler

scheduler = Scheduler(f"sqlite:///{Path('账 本.db').absolute()}")


@scheduler.handler()
async def greet(name: str) -> str:
    return f"你好 {name}"


@scheduler.handler()
def in_thread() -> bool:
    return threading.current_thread() is not threading.main_thread()


@scheduler.on_event("upload", where="event.data.size > 10")
async def index(size):
    return size


@scheduler.cron("0 3 * * *", tz="Asia/Shanghai")
async def rebuild():
    pass


@scheduler.handler()
async def add_point() -> None:
    scheduler.state.set("score", scheduler.state.get("score", 0) + 1)


async def main() -> None:
    strategies = [{"actions": ["add_point"]}]
    goal = scheduler.goals.add(
        "Raise the score", 10, metric="score", direction="up", target=3, cadence_s=0.01, strategies=strategies
    )
    async with scheduler:
        found = {
            "coroutine": await (await scheduler.submit("greet", {"name": "世界"})).result(),
            "thread": await (await scheduler.submit("in_thread", {})).result(),
            "workflow": await (await scheduler.run_workflow(str(Path("流 程.yaml").absolute()))).result(),
        }
        await scheduler.emit("upload", {"size": 99})
        found["trigger"] = await scheduler.result((await scheduler.triggers.get("index")).last_started)
        while scheduler.goals.get(goal)["state"] == "active":  # noqa: ASYNC110
            await asyncio.sleep(0.05)
        print(json.dumps(found | {"goal": scheduler.goals.get(goal)["state"]}))


asyncio.run(main())
