"""A tool call belongs to one run: its result and its approval never move to another, and are not repeated."""

import asyncio
import json
import secrets
from contextlib import suppress
from contextvars import ContextVar
from dataclasses import dataclass

import pytest

from tests.acceptance.model_service import USAGE, Reply, tool_calls
from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.sdk.agents.helpers import (
    approvals_of,
    ask,
    async_client,
    failure_of,
    run_twice,
    start,
    start_twice,
    user,
)
from wsaios import Context, RetryAfter
from wsaios.clients import durable, step
from wsaios.kernel.errors import TaskFailed

CUSTOMER = ContextVar("customer")
"""Says whom a run is for, in a place where WSAIOS cannot see it."""
NAME_RUNS = "durable(context, conversation=NAME)"
effects = []


@pytest.fixture(autouse=True)
def no_effects_yet():
    effects.clear()


@step(approval=True)
async def refund(amount: str, orders: tuple = ()) -> str:
    effects.append(CUSTOMER.get())
    return "refunded"


@step
async def balance(amount: str) -> str:
    effects.append(CUSTOMER.get())
    return f"of {CUSTOMER.get()}"


async def answer_to(messages, name):
    tools = [{"type": "function", "function": {"name": name, "parameters": {"properties": {"amount": {}}}}}]
    answer = await async_client().chat.completions.create(model="chat", messages=messages, tools=tools)
    return answer.choices[0].message


async def arguments_for(name, opening=""):
    message = await answer_to(user(f"{opening} Please {name} 50"), name)
    return json.loads(message.tool_calls[0].function.arguments)


async def serve(customer, tool, name=None, opening=None):
    CUSTOMER.set(customer)
    return await tool(**await arguments_for(name or tool.__name__, customer if opening is None else opening))


async def through_an_unmarked_tool(customer):
    await serve(customer, lambda amount: refund(f"{amount}.00"), "pay_back")


async def in_a_named_block(context, customer):
    CUSTOMER.set(customer)
    with durable(context, conversation=customer), durable(context, stream=True):
        await refund("50")


async def with_a_default_argument(customer):
    @step(approval=True)
    async def pay(amount: str, to: str = customer) -> None:
        effects.append(to)

    await pay("50")


async def with_added_rows(customer):
    await serve(customer, lambda amount: refund(amount, ({"of": customer},)), "refund", opening="")


@pytest.mark.parametrize(
    "run",
    [
        pytest.param(lambda _, customer: serve(customer, refund), id="asked by an answer"),
        pytest.param(lambda _, customer: serve(customer, refund, "pay_back"), id="renamed"),
        pytest.param(lambda _, customer: through_an_unmarked_tool(customer), id="through an unmarked tool"),
        pytest.param(lambda _, customer: with_a_default_argument(customer), id="default argument"),
        pytest.param(lambda _, customer: with_added_rows(customer), id="rows of the program"),
        pytest.param(in_a_named_block, id="unnamed block in a named one"),
    ],
)
async def test_an_approval_does_not_go_to_a_run_that_has_taken_its_place(scheduler, no_catch_up, run):
    queue = ["alice"]

    async def handler(context: Context):
        with durable(context):
            await run(context, queue[0])

    task = await start(scheduler, handler)
    (wait,) = await approvals_of(task)
    queue.insert(0, "bob")
    await task.signal(wait.name, True)

    assert wait.name in (await failure_of(task)).message
    assert effects == []


async def test_a_renamed_tool_without_arguments_is_tied_to_a_request_from_another_task(scheduler):
    @step
    async def customer_name() -> str:
        return CUSTOMER.get()

    async def function(context, is_second):
        names = []
        with durable(context):
            for customer in ["bob", "alice"] if is_second else ["alice", "bob"]:
                CUSTOMER.set(customer)
                tools = [{"type": "function", "function": {"name": "who", "parameters": {"properties": {}}}}]
                await asyncio.create_task(ask(f"{customer} Please who now", tools=tools))
                names.append(await customer_name())
        return names

    assert await run_twice(scheduler, function) == [["alice", "bob"], ["bob", "alice"]]


async def test_an_approval_shows_arguments_that_the_program_has_repaired(scheduler, service):
    call = {"id": "call_1", "type": "function", "function": {"name": "refund", "arguments": "{'amount': '50'"}}
    message = {"role": "assistant", "tool_calls": [call]}
    service.script = lambda _: Reply(200, {"choices": [{"index": 0, "message": message}], "usage": USAGE})

    async def handler(context: Context):
        with durable(context):
            await answer_to(user("Hi"), "refund")
            await refund("50")

    (wait,) = await approvals_of(await start(scheduler, handler))
    assert wait.show["arguments"] == {"amount": "50", "orders": []}


async def test_runs_with_different_requests_keep_their_results_in_any_order(scheduler):
    async def function(context, is_second):
        customers = ["bob", "alice"] if is_second else ["alice", "bob"]
        with durable(context):
            return [await serve(customer, balance) for customer in customers]

    assert await run_twice(scheduler, function) == [["of alice", "of bob"], ["of bob", "of alice"]]
    assert effects == ["alice", "bob"]


async def test_parallel_runs_that_are_asked_for_the_same_call_at_once_keep_their_results(scheduler):
    async def function(context, is_second):
        both_answered = asyncio.Barrier(2)

        async def call(amount):
            await both_answered.wait()
            await asyncio.sleep(0.05 * (is_second == (CUSTOMER.get() == "alice")))
            return await balance(amount)

        with durable(context):
            return await asyncio.gather(serve("alice", call, "balance"), serve("bob", call, "balance"))

    assert await run_twice(scheduler, function) == [["of alice", "of bob"]] * 2


async def identical_requests(_):
    await serve("alice", balance, opening="")
    await serve("bob", balance, opening="")


async def answers_that_came_to_other_tasks(_):
    asked = await asyncio.gather(arguments_for("balance", "alice"), arguments_for("balance", "bob"))
    await balance(**asked[0])


async def through_the_unmarked_tools_of_a_graph(_):
    for customer in ("alice", "bob"):
        messages = user(f"{customer} Please look_up 50")
        message = await asyncio.create_task(answer_to(messages, "look_up"))
        result = {"role": "tool", "tool_call_id": message.tool_calls[0].id, "content": await balance("50.00")}
        await asyncio.create_task(answer_to([*messages, message, result], "look_up"))


async def calls_on_other_objects(_):
    for names in (["alice"], ["bob"]):
        await balance_in(names)("50")


def balance_in(names):
    @step
    async def first_balance(amount: str) -> None:
        effects.append(names[0])

    return first_balance


@pytest.mark.parametrize(
    "runs, ran",
    [
        (identical_requests, ["alice"]),
        (answers_that_came_to_other_tasks, []),
        (calls_on_other_objects, ["alice"]),
        (through_the_unmarked_tools_of_a_graph, ["alice"]),
    ],
)
async def test_runs_that_cannot_be_told_apart_fail_before_the_tool_runs(scheduler, runs, ran):
    async def handler(context: Context):
        CUSTOMER.set("alice")
        with durable(context):
            await runs(context)

    assert NAME_RUNS in (await failure_of(await start(scheduler, handler))).message
    assert effects == ran


async def test_equal_calls_that_no_answer_asked_for_are_refused_in_two_blocks(scheduler):
    async def handler(context: Context):
        for customer in ("alice", "bob"):
            CUSTOMER.set(customer)
            with durable(context):
                await balance("50")

    assert NAME_RUNS in (await failure_of(await start(scheduler, handler))).message
    assert effects == ["alice"]


async def test_one_run_may_repeat_a_call_in_one_answer_in_a_later_one_and_after_one_that_did_not_run(
    scheduler, service
):
    calls = [(f"call_{number}", "refund", {"amount": "50"}) for number in range(4)]
    answers = [tool_calls(calls[0]), tool_calls(calls[1], calls[2]), tool_calls(calls[3])]
    service.script = lambda _: answers.pop(0)

    async def handler(context: Context):
        CUSTOMER.set("alice")
        messages = user("Hi")
        with durable(context):
            for turn in range(3):
                # As in LangGraph, the request has a task of its own.
                message = await asyncio.create_task(answer_to(messages, "refund"))
                if turn > 0:
                    await asyncio.gather(*(refund("50") for _ in message.tool_calls))
                results = [{"role": "tool", "tool_call_id": call.id, "content": "done"} for call in message.tool_calls]
                messages += [message, *results]

    task = await start(scheduler, handler)
    waits = await approvals_of(task)
    for wait in waits:
        await task.signal(wait.name, True)
    while (last := await approvals_of(task))[0].name in [wait.name for wait in waits]:
        pass
    await task.signal(last[0].name, True)

    await task.result(LIMIT_S)
    assert (len(waits), len(effects)) == (2, 3)


async def test_state_in_self_and_a_new_token_in_the_config_do_not_change_a_call(scheduler):
    @dataclass
    class Shop:
        calls: int = 0

        @step
        async def find(self, amount: str, config: dict) -> int:
            self.calls += 1
            return self.calls

    shop = Shop()

    async def function(context, _):
        config = {"configurable": {"access_token": secrets.token_hex()}}
        with durable(context):
            return await shop.find(**await arguments_for("find"), config=config)

    assert await run_twice(scheduler, function) == [1, 1]


async def test_the_error_names_the_values_that_may_have_changed(scheduler, no_catch_up):
    @step
    async def find(amount: str, config: dict) -> None: ...

    async def function(context, is_second):
        with durable(context):
            await find(**await arguments_for("find"), config={"configurable": {"thread_id": f"T{is_second}"}})

    assert "config.thread_id" in (await failure_of(await start_twice(scheduler, function))).message


async def test_a_call_is_the_same_when_a_restart_skips_the_step_with_its_request(scheduler):
    async def handler(context: Context):
        CUSTOMER.set("alice")
        with durable(context):
            return await refund(**await context.step("plan", arguments_for, "refund"), orders=("A1",))

    task = await start(scheduler, handler)
    (wait,) = await approvals_of(task)
    await task.signal(wait.name, True)

    assert await task.result(LIMIT_S) == "refunded"


@pytest.mark.parametrize("ending", [TimeoutError(), RetryAfter(0)], ids=["raised", "left no outcome"])
async def test_a_tool_that_did_not_finish_does_not_run_again_with_other_arguments(scheduler, no_catch_up, ending):
    @step
    async def pay(reason: str) -> None:
        effects.append(reason)
        raise ending

    async def handler(context: Context):
        with durable(context):
            await pay(await ask(f"It is {len(effects)} o'clock"))

    assert "pay: it would run again" in (await failure_of(await start(scheduler, handler))).message
    assert len(effects) == 1


async def research(topic: str) -> str:
    with suppress(Exception):
        return str([await ask(f"{topic} {number}") for number in range(3)])
    return "unavailable"


@pytest.mark.parametrize("is_tool", [True, False])
async def test_a_step_that_has_caught_the_cap_does_not_store_its_fallback(scheduler, is_tool):
    async def handler(context: Context):
        with durable(context):
            return await (step(research)("bees") if is_tool else context.step("research", research, "bees"))

    task = await start(scheduler, handler, max_cost=0.01)
    assert (await failure_of(task)).kind == "MaxCostReached"

    await scheduler.replay(task.id)
    assert (await failure_of(task)).kind == "MaxCostReached"


async def test_a_cap_keeps_the_results_of_a_parallel_tool_and_of_a_step_around_the_block(scheduler):
    began = asyncio.Event()
    capped = asyncio.Event()

    @step
    async def pay() -> None:
        began.set()
        await capped.wait()

    async def reach_cap():
        await began.wait()
        await research("bees")
        capped.set()

    async def handler(context: Context):
        async def guarded():
            with suppress(TaskFailed), durable(context):
                await asyncio.gather(pay(), reach_cap())

        await context.step("guarded", guarded)

    task = await start(scheduler, handler, max_cost=0.01)
    await task.result(LIMIT_S)
    assert {made.state for made in await task.steps() if made.kind == "step"} == {"succeeded"}


async def test_a_call_that_a_changed_request_leaves_out_is_warned_about(scheduler, warnings):
    async def function(context, is_second):
        with durable(context):
            await (ask("Never mind") if is_second else serve("alice", balance))

    await run_twice(scheduler, function)
    assert "has not reached an earlier call of the tool 'balance'" in warnings()[-1]


async def test_identical_requests_are_not_told_apart_by_what_the_model_has_answered(scheduler, service):
    answers = [tool_calls((f"call_{amount}", "pay", {"amount": amount})) for amount in ("50", "60")]
    service.script = lambda _: answers.pop(0)

    @step
    async def pay(amount: str, call_id: str) -> None:
        effects.append(amount)

    async def handler(context: Context):
        with durable(context):
            for _ in range(2):
                (call,) = (await answer_to(user("Hi"), "pay")).tool_calls
                await pay(**json.loads(call.function.arguments), call_id=call.id)

    assert "two runs have sent identical requests" in (await failure_of(await start(scheduler, handler))).message
    assert effects == ["50"]


async def test_a_new_call_does_not_miss_a_stored_one_inside_a_finished_step(scheduler, no_catch_up):
    async def first_balance():
        return await balance("50")

    async def function(context, is_second):
        CUSTOMER.set("alice")
        with durable(context):
            await context.step("first", first_balance)
            return await balance("60") if is_second else None

    assert await run_twice(scheduler, function) == [None, "of alice"]
    assert effects == ["alice", "alice"]


async def test_a_new_call_does_not_miss_the_stored_call_of_another_tool(scheduler, no_catch_up):
    @step
    async def greet() -> None:
        effects.append("greeted")

    async def function(context, is_second):
        CUSTOMER.set("alice")
        with durable(context):
            if is_second:
                await greet()
            return await balance("50")

    assert await run_twice(scheduler, function) == ["of alice"] * 2
    assert effects == ["alice", "greeted"]
