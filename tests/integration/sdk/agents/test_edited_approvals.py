"""Approvals that change an argument of their tool call."""

from decimal import Decimal
from typing import Annotated

import msgspec
import pytest

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.sdk.agents.helpers import approvals_of, start
from wsaios import Context
from wsaios.clients import durable, step
from wsaios.kernel.errors import InvalidInput

paid = []
FORTY = {"approved": True, "arguments": {"amount": 40}}


@pytest.fixture(autouse=True)
def nothing_paid_yet():
    paid.clear()


async def pay(order: str, amount: Decimal, note: str = "none") -> str:
    paid.append((order, amount, note))
    return f"paid {amount}"


def paying(tools, *, then_waits=False):
    """Return a handler that calls the last of `tools`, so that a test can deploy another."""

    async def handler(context: Context):
        with durable(context, conversation="T-1"):
            result = await tools[-1]("A17", Decimal(400))
        if then_waits:
            await context.wait_for("go")
        return result

    return handler


async def asked(scheduler, *editable):
    task = await start(scheduler, paying([step(approval=True, editable=editable)(pay)]))
    (wait,) = await approvals_of(task)
    return task, wait


async def test_the_tool_runs_with_the_edited_values_as_their_types(scheduler):
    task, wait = await asked(scheduler, "amount", "note")
    assert wait.show["editable"] == {"amount": "400", "note": "none"}

    await task.signal(wait.name, {"approved": True, "arguments": {"amount": "39.90", "note": "late"}})
    assert await task.result(LIMIT_S) == "paid 39.90"
    assert paid == [("A17", Decimal("39.90"), "late")]
    (approval,) = [entry for entry in await task.transcript() if entry.kind == "approval"]
    assert (approval.show["arguments"]["amount"], approval.result["arguments"]["amount"]) == ("400", "39.90")


@pytest.mark.parametrize(
    "editable, extra, message",
    [
        (["amount"], {"amount": 40}, "but not 'amount'"),
        (["amount"], {"arguments": {"amount": 40, "order": "B2"}}, "'order' of pay can't be edited.*: 'amount'"),
        (["amount"], {"arguments": [40]}, "must be an object"),
        (["amount"], {"arguments": {"amount": "forty"}}, "data.arguments.amount: must be a number"),
        (["note"], {"arguments": {"note": 5}}, "data.arguments.note: must be text"),
        ([], {"arguments": {"amount": 40}}, "editable arguments: none"),
    ],
)
async def test_any_other_argument_or_key_is_refused_and_the_approval_stays_open(scheduler, editable, extra, message):
    task, wait = await asked(scheduler, *editable)
    with pytest.raises(InvalidInput, match=message):
        await task.signal(wait.name, {"approved": True, **extra}, idempotency_key="click")

    await task.signal(wait.name, True, idempotency_key="click")
    assert await task.result(LIMIT_S) == "paid 400"


async def test_an_invalid_answer_that_precedes_the_wait_is_dropped(scheduler):
    _, first = await asked(scheduler, "amount")
    tool = step(approval=True, editable=["amount"])(pay)

    async def handler(context: Context):
        await context.wait_for("go")
        return await paying([tool])(context)

    task = await start(scheduler, handler)
    await task.signal(first.name, {"approved": True, "amount": 40})
    await task.signal("go")
    (wait,) = await approvals_of(task, other_than="go")
    assert (wait.name, paid) == (first.name, [])
    await task.signal(wait.name, FORTY)
    assert await task.result(LIMIT_S) == "paid 40"


async def test_a_whole_number_with_a_fraction_of_zero_is_paid_as_an_integer(scheduler):
    async def pay_cents(order: str, amount: int) -> str:
        return f"paid {amount!r}"

    task = await start(scheduler, paying([step(approval=True, editable=["amount"])(pay_cents)]))
    (wait,) = await approvals_of(task)
    with pytest.raises(InvalidInput, match="must be a whole number"):
        await task.signal(wait.name, {"approved": True, "arguments": {"amount": 40.5}})
    await task.signal(wait.name, {"approved": True, "arguments": {"amount": 40.0}})

    assert await task.result(LIMIT_S) == "paid 40"


async def test_a_value_that_only_the_tool_can_check_denies_the_call(scheduler):
    async def pay_order(order: Annotated[str, msgspec.Meta(pattern="^(A)+")], amount: Decimal) -> str:
        return await pay(order, amount)

    task = await start(scheduler, paying([step(approval=True, editable=["order"])(pay_order)]))
    (wait,) = await approvals_of(task)
    await task.signal(wait.name, {"approved": True, "arguments": {"order": "B2"}})

    assert "the new value of 'order' is invalid" in await task.result(LIMIT_S)
    assert paid == []


async def test_a_deploy_that_changes_what_is_editable_keeps_an_edit_and_its_result(scheduler):
    tools = [step(approval=True, editable=["amount"])(pay)]
    task = await start(scheduler, paying(tools, then_waits=True))
    (wait,) = await approvals_of(task)
    tools.append(step(approval=True)(pay))
    await task.signal(wait.name, FORTY)
    await approvals_of(task, other_than=wait.name)
    await task.signal("go")

    assert await task.result(LIMIT_S) == "paid 40"
    assert len(paid) == 1


@pytest.mark.parametrize(
    "options, message",
    [
        ({"editable": ["amount"]}, "needs approval=True"),
        ({"approval": True, "editable": "amount"}, "must be a list"),
        ({"approval": True, "editable": ["sum"]}, "has no parameter 'sum'"),
    ],
)
def test_editable_must_name_parameters_of_a_tool_that_is_approved(options, message):
    with pytest.raises(InvalidInput, match=message):
        step(**options)(pay)
