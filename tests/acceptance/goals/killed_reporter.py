"""Reports a value on the event loop of a leader or a standby, and is killed before that loop runs again."""

import asyncio
import os
import signal
import sys

from wsaios import Scheduler, Settings


def report_and_die(scheduler, task_id):
    scheduler.goals.feedback(task_id, rank=9)
    scheduler.goals.feedback(task_id, rank=3)
    os.kill(os.getpid(), signal.SIGKILL)


async def stand_by(url, task_id):
    async with Scheduler(url, standby=True, settings=Settings(lease_s=2.0)) as standby:
        report_and_die(standby, task_id)


async def main(url, role):
    leader = Scheduler(url, standby=True, settings=Settings(lease_s=2.0))
    leader.add_handler("publish", lambda: None)
    goal = leader.goals.add(
        "Rank",
        metric="feedback.clicks - feedback.rank",
        feedback=True,
        cadence_s=3600,
        sampler="bandit",
        strategies=[{"actions": ["publish"]}],
    )
    async with leader:
        while not (cycles := await leader.goal_cycles(goal)):  # noqa: ASYNC110  # no signal
            await asyncio.sleep(0.01)
        if role == "leader":
            report_and_die(leader, cycles[0].tasks[0])
        else:
            await asyncio.to_thread(asyncio.run, stand_by(url, cycles[0].tasks[0]))


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2]))
