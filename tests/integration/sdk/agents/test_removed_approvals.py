"""A call that has asked for an approval keeps the decision if a deploy removes ``approval=True`` from the tool."""

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.sdk.agents.helpers import approvals_of, start
from tests.polling import eventually
from wsaios import Context
from wsaios.clients import durable, step


class Shop:
    """Refunds one order, waits for a deploy, and refunds another."""

    def __init__(self, **options):
        self.options = options
        self.refunded = []

    async def handle(self, context: Context):
        @step(**self.options)
        async def refund(order: str) -> str:
            self.refunded.append(order)
            return "refunded"

        with durable(context, conversation="T-1"):
            first = await refund("A")
            await context.wait_for("deployed")
            return [first, await refund("B")]


@pytest.mark.parametrize("is_answered_first", [True, False], ids=["answered before", "answered after"])
@pytest.mark.parametrize(
    "approved, first, refunded", [(True, "refunded", ["A", "B"]), (False, "The tool call was denied.", ["B"])]
)
async def test_the_decision_still_counts(scheduler, is_answered_first, approved, first, refunded):
    shop = Shop(approval=True)
    task = await start(scheduler, shop.handle)
    (approval,) = await approvals_of(task)
    if not is_answered_first:
        shop.options = {}
    await scheduler.signal_task(task.id, approval.name, approved)
    await approvals_of(task, other_than=approval.name)
    shop.options = {}
    await scheduler.signal_task(task.id, "deployed")
    assert await task.result(LIMIT_S) == [first, "refunded"]
    assert shop.refunded == refunded


async def test_a_call_that_was_not_approved_in_time_stays_denied(scheduler):
    shop = Shop(approval=True, timeout_s=0.01)
    task = await start(scheduler, shop.handle)
    await eventually(lambda: approvals_of(task), lambda waits: waits[0].name == "deployed")
    shop.options = {}
    await scheduler.signal_task(task.id, "deployed")
    assert await task.result(LIMIT_S) == ["The tool call was not approved in time.", "refunded"]
    assert shop.refunded == ["B"]


async def test_a_cancelled_task_no_longer_asks_when_it_is_replayed(scheduler):
    shop = Shop(approval=True)
    task = await start(scheduler, shop.handle)
    await approvals_of(task)
    await task.cancel()
    await eventually(task.status, lambda status: status.state == "cancelled")
    shop.options = {}
    await scheduler.replay(task.id)
    await scheduler.signal_task(task.id, "deployed")
    assert await scheduler.result(task.id, timeout_s=LIMIT_S) == ["refunded", "refunded"]
