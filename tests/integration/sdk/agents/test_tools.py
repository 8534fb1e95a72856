"""Tools that are marked with `step`: their results, their approvals, and the checks that keep them from repeating."""

import asyncio
import secrets
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from typing import Any
from weakref import WeakSet

import pydantic
import pytest

from tests.integration.engines.durable.conftest import LIMIT_S
from tests.integration.sdk.agents.helpers import (
    approvals_of,
    ask,
    ask_blocking,
    failure_of,
    in_turn,
    run_twice,
    start,
    start_twice,
)
from wsaios import Context, GiveUp, Scheduler
from wsaios.clients import durable, idempotency_key, step
from wsaios.engines.invoke import leader as owner
from wsaios.engines.invoke.durable.exceptions import keep_texts, revived, stored
from wsaios.engines.local import engine
from wsaios.kernel.errors import InvalidInput

effects = []


@pytest.fixture(autouse=True)
def no_effects_yet():
    effects.clear()


@dataclass
class Receipt:
    order: str


@step
async def pay(order: str) -> Receipt:
    effects.append(order)
    return Receipt(order)


@step(approval=True)
async def refund(order: str) -> str:
    effects.append(order)
    return "refunded"


async def test_a_tool_runs_once_and_its_result_keeps_its_type(scheduler):
    async def function(context, _):
        with durable(context):
            return [receipt.order for receipt in (await pay("A1"), await pay(order="A1"), await pay("A2"))]

    assert await run_twice(scheduler, function) == [["A1", "A1", "A2"]] * 2
    assert effects == ["A1", "A1", "A2"]


async def test_a_tool_runs_in_the_thread_and_on_the_loop_of_its_caller(scheduler):
    @step
    def thread() -> int:
        return threading.get_ident()

    @step
    async def loop() -> int:
        return id(asyncio.get_running_loop())

    async def on_own_loop():
        return await loop() == id(asyncio.get_running_loop())

    def handler(context: Context):
        with durable(context):
            return [thread() == threading.get_ident(), asyncio.run(on_own_loop())]

    assert await (await start(scheduler, handler)).result(LIMIT_S) == [True, True]


async def test_the_idempotency_key_is_the_same_in_a_retry_and_differs_for_each_call(scheduler):
    @step
    def charge() -> None:
        effects.append(idempotency_key())
        if len(effects) == 1:
            raise ConnectionError

    def handler(context: Context):
        with durable(context):
            charge()
            charge()

    await (await start(scheduler, handler)).result(LIMIT_S)
    assert effects[0] == effects[1] != effects[2]


@pytest.mark.parametrize("conversations", [(None, None), ("T1", "T1"), (None, "T1"), ("T1", "T2")])
async def test_a_call_with_other_arguments_in_place_of_a_stored_one_fails(scheduler, no_catch_up, conversations):
    async def function(context, is_second):
        with durable(context, conversation=conversations[is_second]), suppress(Exception):
            await pay(f"A{is_second:d}")

    failure = await failure_of(await start_twice(scheduler, function))
    assert "pay: it would run again with other arguments" in failure.message
    assert "the requests were the same" in failure.message
    assert effects == ["A0"]


async def test_that_failure_names_the_changed_part_and_a_replay_from_the_step_runs_the_tool(scheduler, no_catch_up):
    async def function(context, is_second):
        with durable(context):
            await ask("Hi", f"It is {is_second}")
            await pay(f"A{is_second:d}")

    task = await start_twice(scheduler, function)
    failure = await failure_of(task)
    assert "the instructions changed in a request" in failure.message

    await scheduler.replay(task.id, from_step=failure.message.split("'")[1])
    await task.result(LIMIT_S)
    assert effects == ["A0", "A1"]


async def test_a_new_call_waits_for_a_parallel_branch_to_reach_its_stored_one(scheduler):
    async def function(context, is_second):
        with durable(context):
            await (in_turn(pay("new"), pay("A1")) if is_second else pay("A1"))

    await run_twice(scheduler, function)
    assert effects == ["A1", "new"]


async def test_a_new_call_does_not_wait_for_another_conversation(scheduler, no_catch_up):
    async def function(context, is_second):
        with durable(context, conversation="slow"):
            if is_second:
                with durable(context, conversation="fast"):
                    await pay("A2")
            await pay("A1")

    await run_twice(scheduler, function)
    assert effects == ["A1", "A2"]


def through_closure(customer):
    @step
    async def balance() -> str:
        return f"of {customer}"

    return balance()


@step
async def configured_balance(config: dict) -> str:
    return f"of {config['configurable']['customer']}"


def through_config(customer):
    return configured_balance({"configurable": {"customer": customer, "checkpoint_id": secrets.token_hex()}})


@dataclass
class Account:
    customer: int

    @step
    async def balance(self) -> str:
        return f"of {self.customer}"


@pytest.mark.parametrize("balance", [through_closure, through_config, lambda customer: Account(customer).balance()])
async def test_equal_calls_of_two_runs_keep_their_own_results(scheduler, balance):
    async def function(context, is_second):
        with durable(context):
            return [await balance(customer) for customer in ((2, 1) if is_second else (1, 2))]

    task = await start_twice(scheduler, function)
    assert await task.result(LIMIT_S) == [["of 1", "of 2"], ["of 2", "of 1"]]
    assert len([made for made in await task.steps() if made.name.startswith("begin-")]) == 2


async def test_an_object_without_an_annotation_fails_until_it_has_one(scheduler):
    annotations = [Any]

    def handler(context: Context):
        def book() -> annotations[-1]:
            effects.append("booked")
            return Receipt("A1")

        with durable(context), suppress(Exception):
            return step(book)().order

    task = await start(scheduler, handler)
    assert "annotate the tool with `-> Receipt`" in (await failure_of(task)).message
    await scheduler.replay(task.id)
    assert "annotate the tool" in (await failure_of(task)).message

    annotations.append(Receipt)
    await scheduler.replay(task.id)
    assert await task.result(LIMIT_S) == "A1"
    assert effects == ["booked"]


async def test_a_list_of_objects_needs_an_annotation_too(scheduler):
    def handler(context: Context):
        with durable(context):
            assert step(lambda: [{"order": "A1"}])() == [{"order": "A1"}]
            step(lambda: [Receipt("A1")])()

    assert "`-> list[Receipt]`" in (await failure_of(await start(scheduler, handler))).message


@pytest.mark.parametrize(
    "result, annotation",
    [
        (("text", [Receipt("A1")]), "tuple[str, list[Receipt]]"),
        ({"found": [Receipt("A1")]}, "dict[str, list[Receipt]]"),
    ],
)
async def test_a_tuple_or_a_dict_of_objects_needs_an_annotation_too(scheduler, result, annotation):
    def handler(context: Context):
        with durable(context):
            step(lambda: result)()

    assert f"`-> {annotation}`" in (await failure_of(await start(scheduler, handler))).message


def give_up():
    raise GiveUp("no such order")


@pytest.mark.parametrize("tool, message", [(give_up, "no such order"), (lambda: object(), "its result")])  # noqa: PLW0108  # a class is no tool
async def test_an_error_that_a_model_must_not_work_around_ends_the_block(scheduler, service, tool, message):
    def handler(context: Context):
        with durable(context):
            for action in (step(tool), lambda: ask_blocking("Try again")):
                with suppress(Exception):
                    action()

    assert message in (await failure_of(await start(scheduler, handler))).message
    assert service.requests == []


async def test_a_regular_handler_is_not_retried_after_a_tool_has_undone_its_work(scheduler):
    def handler(context: Context):
        with durable(context):
            try:
                int("sold out")
            except ValueError:
                step(lambda: effects.append("undone"))()
                raise

    task = await start(scheduler, handler)
    assert (await failure_of(task)).kind == "ValueError"
    assert (await task.status()).attempt == 1


def refund_handler(tool=refund):
    async def handler(context: Context):
        with durable(context):
            return await tool("A1")

    return handler


@pytest.mark.parametrize(
    "answer, result",
    [
        (True, "refunded"),
        ({"approved": True, "reason": "Ann agrees"}, "refunded"),
        ({"approved": False}, "The tool call was denied."),
        ({"approved": False, "reason": "too much"}, "The tool call was denied: too much"),
        ("yes", "The tool call was denied."),
    ],
)
async def test_a_tool_runs_only_after_an_approval(scheduler, answer, result):
    task = await start(scheduler, refund_handler())
    (wait,) = await approvals_of(task)
    assert (wait.show, effects) == ({"tool": "refund", "arguments": {"order": "A1"}}, [])

    await task.signal(wait.name, answer)
    assert await task.result(LIMIT_S) == result
    assert effects == ["A1"] * (result == "refunded")


async def test_an_approval_can_time_out(scheduler):
    task = await start(scheduler, refund_handler(step(approval=True, timeout_s=0.01)(refund.__wrapped__)))

    assert await task.result(LIMIT_S) == "The tool call was not approved in time."
    assert effects == []


async def test_a_denied_tool_that_returns_content_and_an_artifact_gives_a_pair(scheduler):
    @step(approval=True, timeout_s=0.01)
    async def pay(order: str) -> tuple[str, dict]: ...

    task = await start(scheduler, refund_handler(pay))
    assert await task.result(LIMIT_S) == ["The tool call was not approved in time.", None]


async def test_an_approval_does_not_cover_other_arguments_after_a_deploy(scheduler, no_catch_up):
    draft_step = ["draft"]

    async def handler(context: Context):
        order = await context.step(draft_step[0], lambda: draft_step[0])
        with durable(context):
            return await refund(order)

    task = await start(scheduler, handler)
    (wait,) = await approvals_of(task)
    draft_step[0] = "renamed"
    await task.signal(wait.name, True)
    assert wait.name in (await failure_of(task)).message

    await scheduler.replay(task.id, from_step=wait.name)
    (wait,) = await approvals_of(task)
    assert (wait.show["arguments"], effects) == ({"order": "renamed"}, [])


async def test_a_call_that_ran_before_a_deploy_added_its_approval_is_not_asked_about(scheduler):
    async def function(context, is_second):
        with durable(context):
            return await step(approval=is_second)(refund.__wrapped__)("A1")

    assert await run_twice(scheduler, function) == ["refunded"] * 2


async def test_two_waiting_calls_that_look_the_same_are_an_error(scheduler):
    async def handler(context: Context):
        with durable(context):
            await asyncio.gather(refund("A1"), refund("A1"))

    assert "could swap their results or approvals" in (await failure_of(await start(scheduler, handler))).message


async def test_a_task_is_suspended_for_an_approval_inside_another_tool(scheduler, service):
    @step
    async def delegate(order: str) -> str:
        return await refund(await ask(order))

    task = await start(scheduler, refund_handler(delegate))
    (wait,) = await approvals_of(task)
    await task.signal(wait.name.rpartition("/")[2], True)

    assert await task.result(LIMIT_S) == "refunded"
    assert (effects, len(service.requests)) == (["A1"], 1)


class Stock(pydantic.BaseModel):
    count: int


class Refused(Exception):
    def __init__(self, **details):
        super().__init__("refused")
        self.details = details

    def __repr__(self):
        return f"Refused({self.details})"


def throw(error):
    raise error


@pytest.mark.parametrize(
    "fail",
    [
        lambda: Stock(count="many"),
        lambda: throw(ConnectionError(TimeoutError("no answer"))),
        lambda: throw(Refused(connection=object())),
    ],
)
async def test_a_tools_error_reads_the_same_after_a_restart(scheduler, fail):
    def function(context, _):
        with durable(context):
            try:
                step(fail)()
            except (ValueError, OSError, Refused) as error:
                return [str(error), repr(error), type(error).__name__]

    first, second = await run_twice(scheduler, function)
    assert first == second


def test_an_error_that_reads_the_same_anyway_keeps_its_exact_class():
    error = KeyError("A1")
    keep_texts(error)

    assert type(revived(stored(error), task=1)) is KeyError


def test_a_repr_that_shows_credentials_is_not_stored():
    error = Refused(headers={"Authorization": "hunter2"})
    keep_texts(error)

    assert b"hunter2" not in stored(error).exception


async def test_a_tool_that_is_refused_outside_the_block_is_logged(scheduler, caplog):
    @step
    def send_mail() -> None:
        effects.append("sent")

    def handler(context: Context):
        with durable(context), ThreadPoolExecutor() as pool:
            return type(pool.submit(send_mail).exception()).__name__

    assert await (await start(scheduler, handler)).result(LIMIT_S) == "InvalidInput"
    (logged,) = [record.getMessage() for record in caplog.records if record.levelname == "ERROR"]
    assert logged.startswith("the tool 'send_mail' has not run")
    assert effects == []


async def test_a_tool_is_a_plain_function_again_once_the_scheduler_has_stopped(monkeypatch, tmp_path):
    engines = WeakSet()
    monkeypatch.setattr(owner, "RUNNING_ENGINES", engines)
    monkeypatch.setattr(engine, "RUNNING_ENGINES", engines)
    async with Scheduler(f"sqlite:///{tmp_path}/work.db"):
        with pytest.raises(InvalidInput, match="inside `with durable"):
            await pay("A1")

    assert await pay("A1") == Receipt("A1")
    assert len({step(idempotency_key)() for _ in range(2)}) == 2
    with pytest.raises(InvalidInput, match="inside a tool"):
        idempotency_key()
    with pytest.raises(InvalidInput, match="inside `with durable"):
        await refund("A1")
