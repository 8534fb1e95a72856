"""What an approval shows, and that an approved call is not lost when the function starts again."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass

import pytest

from tests.acceptance.model_service import tool_calls
from tests.integration.engines.durable.conftest import LIMIT_S, suspended
from tests.integration.engines.durable.helpers import has_step
from tests.integration.sdk.agents.helpers import approvals_of, ask, failure_of, run_twice, start
from tests.polling import eventually
from wsaios import Context, GiveUp
from wsaios.clients import durable, step
from wsaios.sdk.agents import approvals, tool_arguments


@step(approval=True)
async def refund(order: str) -> str:
    return "refunded"


async def drops_its_refund(scheduler, *, is_async=True, waits_again=False):
    """Start a task whose prompt changes, so that only its first start asks for a refund. Return it and the approval."""
    starts = []

    async def handler(context: Context):
        starts.append(len(starts))
        with durable(context):
            await ask("Hi", f"It is day {min(starts[-1], 1)}")
            if len(starts) == 1:
                await refund("A1")
        if waits_again:
            await context.wait_for("reply")
        return "done"

    def regular(context: Context):
        return asyncio.run(handler(context))

    task = await start(scheduler, handler if is_async else regular)
    (wait,) = await approvals_of(task)
    return task, wait.name


@pytest.mark.parametrize("is_async", [True, False])
async def test_a_task_fails_without_its_approved_call_until_it_is_replayed_from_there(scheduler, is_async):
    task, approval = await drops_its_refund(scheduler, is_async=is_async)
    await task.signal(approval, {"approved": True})
    failure = await failure_of(task)
    assert f"refund: a person has approved the call in the step {approval!r}" in failure.message
    assert "because the instructions changed" in failure.message
    assert (await task.status()).attempt == 1

    await scheduler.replay(task.id)
    assert "a person has approved" in (await failure_of(task)).message

    await scheduler.replay(task.id, from_step=approval)
    assert await task.result(LIMIT_S) == "done"


async def test_an_approved_call_is_still_missed_after_a_second_wait(scheduler):
    task, approval = await drops_its_refund(scheduler, waits_again=True)
    await task.signal(approval, True)
    await has_step(task, "reply", "waiting")
    await suspended(task)
    await task.signal("reply", True)

    assert "a person has approved" in (await failure_of(task)).message


async def test_a_denied_call_need_not_be_reached_although_its_denial_is_unread(scheduler):
    task, approval = await drops_its_refund(scheduler)
    await task.signal(approval, False)

    assert await task.result(LIMIT_S) == "done"


async def test_a_call_that_nobody_has_answered_need_not_be_reached(scheduler):
    task, _ = await drops_its_refund(scheduler)
    await scheduler.pause(task.id)
    await scheduler.resume(task.id)

    assert await task.result(LIMIT_S) == "done"


async def test_an_approved_call_that_has_run_need_not_be_reached(scheduler):
    refunds = []

    async def handler(context: Context):
        with durable(context):
            if not refunds:
                refunds.append(await refund("A1"))
                raise ConnectionError
        return refunds

    task = await start(scheduler, handler)
    (wait,) = await approvals_of(task)
    await task.signal(wait.name, True)

    assert await task.result(LIMIT_S) == ["refunded"]


async def test_a_block_that_is_left_before_its_first_step_misses_its_approved_call_too(scheduler):
    orders = ["A1"]

    async def handler(context: Context):
        with durable(context, conversation="T1"):
            if orders:
                await refund(orders.pop())

    task = await start(scheduler, handler)
    (wait,) = await approvals_of(task)
    await task.signal(wait.name, True)

    assert "a person has approved" in (await failure_of(task)).message


@pytest.mark.parametrize("conversation", [None, "T1"])
@pytest.mark.parametrize("asked_tool, added", [("refund_order", {"amount": 950}), ("pay", {})])
async def test_an_approval_shows_what_an_unmarked_tool_has_added_but_no_credential(
    scheduler, service, conversation, asked_tool, added
):
    service.script = lambda _: tool_calls(("call_1", asked_tool, {"order": "A1"}))

    @step(approval=True)
    async def pay(order: str, amount: int, token: str, stripe_key: str, password: str) -> None: ...

    async def handler(context: Context):
        with durable(context, conversation=conversation):
            await ask("Refund A1")
            await pay("A1", 950, "secret", "secret", "secret")

    (wait,) = await approvals_of(await start(scheduler, handler))
    assert wait.show["arguments"] == {"order": "A1", **added}


@dataclass
class Order:
    __module__ = "agents.models"
    context: str
    store: str
    amount: int


async def test_a_record_that_looks_like_a_frameworks_context_is_shown_and_compared(scheduler, no_catch_up):
    amounts = [500, 50]

    @step(approval=True)
    async def pay(order: Order) -> None: ...

    async def handler(context: Context):
        with durable(context, conversation="T1"):
            await pay(Order("late", "Berlin", amounts.pop()))

    task = await start(scheduler, handler)
    (wait,) = await approvals_of(task)
    assert wait.show["arguments"] == {"order": {"context": "late", "store": "Berlin", "amount": 50}}

    await task.signal(wait.name, True)
    assert "it would run again with other arguments" in (await failure_of(task)).message


@pytest.mark.parametrize("conversation", ["T1", None])
async def test_a_call_that_0_14_stored_with_such_a_record_keeps_its_approval(scheduler, monkeypatch, conversation):
    paid = []

    @step(approval=True)
    async def pay(order: Order) -> None:
        paid.append(order.amount)

    async def handler(context: Context):
        with durable(context, conversation=conversation):
            await pay(Order("late", "Berlin", 50))
            await pay(Order("late", "Berlin", 70))

    with monkeypatch.context() as old_release:
        old_release.setattr(tool_arguments, "_is_of_framework", lambda value: isinstance(value, Order))
        task = await start(scheduler, handler)
        (first,) = await approvals_of(task)
    await task.signal(first.name, True)
    (second,) = await approvals_of(task, other_than=first.name)
    await task.signal(second.name, True)
    await task.result(LIMIT_S)

    assert second.show["arguments"]["order"]["amount"] == 70
    assert paid == [50, 70]


@dataclass
class Dependencies:
    context: Context
    store: dict[str, str]


@pytest.mark.usefixtures("no_catch_up")
async def test_the_store_in_a_programs_own_wrapper_of_a_context_may_change(scheduler):
    @step
    async def send(dependencies: Dependencies) -> str:
        return dependencies.store["session"]

    async def function(context, is_second):
        with durable(context, conversation="T1"):
            return await send(Dependencies(context, {"session": "second" if is_second else "first"}))

    assert await run_twice(scheduler, function) == ["first", "first"]


@pytest.mark.parametrize(
    "conversation, prompts, is_warned", [(None, "a", True), ("T1", "a", False), (None, "ab", False), (None, "", False)]
)
async def test_a_name_is_suggested_once_where_it_would_work(scheduler, warnings, conversation, prompts, is_warned):
    async def handler(context: Context):
        with durable(context, conversation=conversation):
            await asyncio.gather(*map(ask, prompts))
            await refund("A1")

    scheduler.add_handler("support", handler)
    for _ in range(2):
        await approvals_of(await scheduler.submit("support"))

    assert ["it would survive a changed prompt" in warning for warning in warnings()] == [True] * is_warned


async def test_an_approved_tool_does_not_run_once_a_parallel_call_has_failed_the_block(scheduler):
    paid = []
    may_give_up = asyncio.Event()

    @step(approval=True)
    async def pay() -> None:
        paid.append(True)

    @step
    async def check() -> None:
        await may_give_up.wait()
        raise GiveUp("fraud")

    async def handler(context: Context):
        with durable(context):
            paying = asyncio.create_task(pay())
            with suppress(GiveUp):
                await check()
            await task.signal(approvals[0].name, True)
            await paying

    task = await start(scheduler, handler)
    approvals = await eventually(lambda: waits_of(task))
    may_give_up.set()

    assert ((await failure_of(task)).message, paid) == ("fraud", [])


async def waits_of(task):
    return [made for made in await task.steps() if made.kind == "wait_for"]


async def test_a_call_that_its_framework_repeats_after_an_error_is_still_the_models_call(scheduler, service):
    service.script = lambda _: tool_calls(("call_1", "pay", {"order": "A1"}))

    @step(approval=True)
    async def pay(order: str, account: str) -> None:
        raise ConnectionError

    async def handler(context: Context):
        with durable(context, conversation="T1"):
            await ask("Pay A1")
            for _ in range(2):
                with suppress(ConnectionError):
                    await pay("A1", "added by the program")

    task = await start(scheduler, handler)
    (first,) = await approvals_of(task)
    await task.signal(first.name, True)
    (second,) = await approvals_of(task, other_than=first.name)

    assert second.show == first.show == {"tool": "pay", "arguments": {"order": "A1"}}


@step(approval=True)
async def send_mail(text: str, to: str) -> str:
    return f"sent to {to}"


async def test_a_call_that_is_too_large_to_show_is_denied_and_a_long_one_is_shown_in_full(scheduler):
    long_text = "word " * 200_000

    async def handler(context: Context):
        with durable(context, conversation="T1"):
            return [await send_mail(long_text * 2, "ann"), await send_mail(long_text, "bob")]

    task = await start(scheduler, handler)
    (wait,) = await approvals_of(task)
    assert wait.show == {"tool": "send_mail", "arguments": {"text": long_text, "to": "bob"}}
    await task.signal(wait.name, True)

    denial, result = await task.result(LIMIT_S)
    assert "denied, because its arguments have over 1 MiB" in denial
    assert result == "sent to bob"


async def test_a_call_that_is_too_large_keeps_the_wait_that_an_earlier_release_began(scheduler, monkeypatch):
    async def handler(context: Context):
        with durable(context, conversation="T1"):
            return await send_mail("word", "ann")

    task = await start(scheduler, handler)
    (wait,) = await approvals_of(task)
    monkeypatch.setattr(approvals, "MAX_SHOW_BYTES", 1)
    await task.signal(wait.name, True)

    assert await task.result(LIMIT_S) == "sent to ann"
