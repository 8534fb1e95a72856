"""Since Python 3.14, an annotation without quotes may use a name that exists only for type checkers."""

from decimal import Decimal
from typing import TYPE_CHECKING

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.sdk.agents.helpers import approvals_of, start
from wsaios.clients import durable, step

if TYPE_CHECKING:
    from nowhere import Order

    import wsaios
    from wsaios import Context


def describe(order: Order, amount: Decimal, others: list[Order] | None = None) -> Order:
    return repr((order, amount, others))


async def result_of(submission):
    return await (await submission).result(LIMIT_S)


@pytest.mark.parametrize("lane", ["thread", pytest.param("process", marks=pytest.mark.slow)])
async def test_only_the_parameters_of_unknown_classes_stay_json(scheduler, lane):
    scheduler.add_handler("describe", describe, lane=lane)
    result = await result_of(scheduler.enqueue(describe, {"id": 7}, Decimal("1.10"), [{"id": 8}]))
    assert result == repr(({"id": 7}, Decimal("1.10"), [{"id": 8}]))


async def test_a_batched_handler_gets_its_rows_as_json(scheduler):
    async def ids(orders: list[Order]) -> list[Order]:
        return [order["id"] for order in orders]

    scheduler.add_handler("ids", ids, batch_size=4)
    assert await result_of(scheduler.submit("ids", {"id": 7})) == 7


async def plain(run: Context):
    return await run.step("describe", describe, 7, Decimal(1))


async def optional(run: Context | None = None):
    return await plain(run)


async def dotted(run: wsaios.Context):
    return await plain(run)


@pytest.mark.parametrize("handler", [plain, optional, dotted])
async def test_a_handler_gets_its_context_and_the_result_of_its_step(scheduler, handler):
    assert await result_of(start(scheduler, handler)) == repr((7, Decimal(1), None))


async def test_an_approver_can_edit_a_tools_argument(scheduler):
    tool = step(approval=True, editable=["amount", "order"])(describe)

    def handler(run: Context):
        with durable(run):
            return tool("A17", Decimal(400))

    task = await start(scheduler, handler)
    (wait,) = await approvals_of(task)
    await task.signal(wait.name, {"approved": True, "arguments": {"amount": "39.90", "order": "A18"}})
    assert await task.result(LIMIT_S) == repr(("A18", Decimal("39.90"), None))
