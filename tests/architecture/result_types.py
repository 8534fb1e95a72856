"""The types of a small application's results. mypy checks this file, and fails on an `ignore` that is not needed."""

from collections.abc import Coroutine, Sequence
from dataclasses import dataclass
from typing import Annotated, Any, Literal, assert_type

import wsaios
from wsaios.kernel.errors import TaskFailed
from wsaios.sdk.client.blocking import BlockingTask
from wsaios.sdk.function_calls import FunctionCalls

scheduler = wsaios.Scheduler()


@dataclass
class Invoice:
    total: float


@scheduler.handler()
def count(text: str) -> int:
    return len(text)


@scheduler.handler()
async def words(context: wsaios.Context, text: str) -> list[str]:
    return [context.task_id, *text.split()]


@scheduler.handler()
async def scores(text: str) -> dict[str, list[float]] | None:
    return {text: [1.0]}


@scheduler.handler()
def extract(text: str) -> Invoice:
    return Invoice(float(text))


@scheduler.handler()
async def extract_all(text: str) -> list[Invoice]:
    return [Invoice(float(text))]


@scheduler.handler()
def bounds() -> tuple[int, int]:
    return 0, 1


@scheduler.handler(batch_size=8)
def lengths(rows: list[dict[str, str]]) -> list[int]:
    return [len(row) for row in rows]


async def json_results_have_the_type_of_their_function(client: wsaios.Client, async_client: wsaios.AsyncClient) -> None:
    assert_type(client.enqueue(count, "a").result(), int)
    assert_type(client.enqueue(words, "a").result(timeout_s=1), list[str])
    assert_type(client.with_options(priority=1).enqueue(scores, text="a").result(), dict[str, list[float]] | None)
    assert_type(scheduler.blocking.enqueue(count, "a").result(), int)
    assert_type(await (await scheduler.enqueue(words, "a")).result(), list[str])
    assert_type(await (await async_client.enqueue(count, "a")).result(), int)
    client.enqueue(count, "a").result().upper()  # type: ignore[attr-defined]


async def results_that_arrive_as_another_type_are_any(client: wsaios.Client) -> None:
    assert_type(client.enqueue(extract, "1").result(), Any)
    assert_type(client.enqueue(extract_all, "1").result(), Any)
    assert_type(client.enqueue(bounds).result(), Any)
    assert_type(await (await scheduler.enqueue(extract, "1")).result(), Any)
    assert_type(client.with_options(then="store").enqueue(count, "a").result(), Any)
    assert_type(client.submit("count").result(), Any)


async def children_and_waits(context: wsaios.Context, rows: list[dict[str, str]]) -> None:
    assert_type(await context.call("a", count, {"text": "a"}, priority=1), int)
    assert_type(await context.call("a", words, {"text": "a"}), list[str])
    assert_type(await context.call("a", extract, result_type=Invoice), Invoice)
    assert_type(await context.call("a", "extract_all", result_type=list[Invoice]), list[Invoice])
    assert_type(await context.call("a", extract), Any)
    assert_type(await context.call("a", lengths), Any)
    assert_type(await context.call("a", count, then="store"), Any)
    assert_type(await context.call("a", count, result_type=str | None), Any)
    assert_type(await context.call("a", "count"), Any)

    assert_type(await context.call_many("a", count, rows), list[int])
    assert_type(await context.call_many("a", count, rows, return_exceptions=True), list[int | TaskFailed])
    assert_type(await context.call_many("a", "extract", rows, result_type=Invoice), list[Invoice])
    assert_type(await context.call_many("a", lengths, rows), list[Any])
    for invoice in await context.call_many("a", extract, rows, result_type=Invoice, return_exceptions=True):
        assert_type(invoice, Invoice | TaskFailed)

    assert_type(await context.wait_for("approval", result_type=Invoice, timeout_s=1), Invoice)
    assert_type(await context.wait_for("approval"), Any)


def children_and_waits_of_a_plain_function(context: wsaios.Context, rows: list[dict[str, str]]) -> None:
    assert_type(context.blocking.call("a", words, {"text": "a"}), list[str])
    assert_type(context.blocking.call("a", extract, result_type=Invoice), Invoice)
    assert_type(context.blocking.call_many("a", count, rows, return_exceptions=True), list[int | TaskFailed])
    assert_type(context.blocking.wait_for("approval", result_type=bool), bool)


async def annotations_without_a_result_type_are_complete(client: wsaios.Client) -> None:
    tasks: list[wsaios.Task] = [await scheduler.enqueue(count, "a"), await scheduler.enqueue(words, "a")]
    blocking_task: BlockingTask = client.enqueue(count, "a")
    calls: FunctionCalls[BlockingTask] = client.with_options(then="store")
    async_calls: FunctionCalls[Coroutine[Any, Any, wsaios.Task]] = scheduler.with_options(priority=1)
    assert_type(await tasks[0].result(), Any)
    assert_type(blocking_task.result(), Any)
    assert_type(calls.enqueue(count, "a"), BlockingTask)
    assert_type(await async_calls.enqueue(count, "a"), wsaios.Task)
    client.as_completed([client.enqueue(count, "a"), client.enqueue(words, "a")])


async def every_form_of_a_result_type_is_accepted(context: wsaios.Context, options: dict[str, Any]) -> None:
    assert_type(await context.wait_for("a", result_type=Literal["yes", "no"]), Any)
    assert_type(await context.wait_for("a", result_type=Annotated[int, "positive"]), Any)
    assert_type(await context.wait_for("a", result_type=Invoice | None), Any)
    numbers: Sequence[int] = await context.wait_for("a", result_type=Sequence[int])
    names: list[str] = await context.call_many("a", "name", [{"numbers": numbers}], **options)
    assert_type(await context.call("a", "greet", {"names": names}, **options), Any)
