"""Warnings about scores that a goal cannot learn from."""

import pytest

from tests.integration.scheduler.goals.goal_helpers import FAST, in_state
from wsaios import AsyncClient, Context


@pytest.mark.parametrize(
    "sampler, clicks, warnings",
    [
        pytest.param("bandit", [1, None, None] * 20, 1, id="only clicks"),
        pytest.param("thompson", [0, None, None] * 20, 1, id="only complaints"),
        pytest.param("thompson", [0] * 20 + [None] * 21, 0, id="no click yet"),
        pytest.param("thompson", [1] * 20 + [0] + [None] * 22, 0, id="different scores"),
        pytest.param("thompson", [1] * 20 + [None], 0, id="most are scored"),
    ],
)
async def test_equal_scores_for_few_of_the_cycles_warn_once(scheduler, ledger, capsys, sampler, clicks, warnings):
    ids = []

    @scheduler.handler()
    async def show(context: Context):
        context.used(cost=1)
        ids.append(context.task_id)

    options = FAST | {"sampler": sampler, "strategies": [{"actions": ["show"]}], "budget": {"cost": len(clicks)}}
    goal = scheduler.goals.add("Clicks", metric="feedback.clicked", feedback=True, **options)
    await in_state(scheduler, goal, "expired")
    rows = [{"task_id": task_id, "clicked": click} for task_id, click in zip(ids, clicks, strict=True)]
    async with AsyncClient(ledger) as client:
        for _ in range(2):
            await client.goals.feedback_many(rows)
    assert capsys.readouterr().err.count("all scores of a goal are equal") == warnings
