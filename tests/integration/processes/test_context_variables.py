"""Context variables in a worker process."""

from contextvars import ContextVar

import pytest

from wsaios import Scheduler

USER = ContextVar("user", default="nobody")
REGION = ContextVar("region", default="unset")
REGION.set("set on import")


def act_as(user: str):
    seen = [USER.get(), REGION.get()]
    USER.set(user)
    REGION.set("set by a task")
    return seen


@pytest.mark.slow
async def test_a_task_sees_the_variables_of_imports_but_not_those_of_the_task_before(tmp_path):
    async with Scheduler(f"sqlite:///{tmp_path}/work.db", lanes={"process": 1}) as scheduler:
        scheduler.add_handler("act_as", act_as, lane="process")
        for user in ("alice", "bob"):
            task = await scheduler.submit("act_as", {"user": user})
            assert await task.result(60) == ["nobody", "set on import"]
