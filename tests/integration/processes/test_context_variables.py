"""Context variables in a worker process."""

import decimal
import importlib
import sys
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


def import_settings_as(user: str, folder: str):
    user_before = USER.get()
    USER.set(user)
    if folder not in sys.path:
        sys.path.append(folder)
    settings = importlib.import_module("late_settings")
    seen = [user_before, settings.CURRENCY.get(), decimal.getcontext().prec]
    settings.CURRENCY.set("set by a task")
    return seen


LATE_SETTINGS = """
import contextvars, decimal
CURRENCY = contextvars.ContextVar("currency", default="unset")
CURRENCY.set("EUR")
decimal.getcontext().prec = 50
"""


@pytest.mark.slow
async def test_what_an_import_inside_a_task_sets_reaches_later_tasks(tmp_path):
    (tmp_path / "late_settings.py").write_text(LATE_SETTINGS)
    async with Scheduler(f"sqlite:///{tmp_path}/work.db", lanes={"process": 1}) as scheduler:
        scheduler.add_handler("import_settings_as", import_settings_as, lane="process")
        for user in ("alice", "bob", "carol"):
            task = await scheduler.submit("import_settings_as", {"user": user, "folder": str(tmp_path)})
            assert await task.result(60) == ["nobody", "EUR", 50]
