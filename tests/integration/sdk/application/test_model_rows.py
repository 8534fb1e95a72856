"""The sender of a batch is told when a model in its rows would lose its class or its unset fields."""

import asyncio
from collections.abc import Iterable
from weakref import WeakKeyDictionary

import pytest
from pydantic import BaseModel

import wsaios
from tests.integration.sdk.application import refunds
from tests.integration.sdk.application.refunds import SENT, PartialRefund, Refund
from tests.polling import TIMEOUT_S
from wsaios.engines.invoke.signatures import registered, sent_rows
from wsaios.engines.invoke.warned import WARNED

ROWS = [{"request": request} for request in (Refund(order=1), Refund(order=2), SENT, SENT)]


@pytest.fixture
async def scheduler(tmp_path, monkeypatch):
    WARNED.clear()
    monkeypatch.setattr(registered, "_REGISTERED", WeakKeyDictionary())
    async with refunds.scheduler_on(f"sqlite:///{tmp_path}/work.db") as running:
        yield running


def warnings_in(caplog):
    return [message for message in caplog.messages if "as it was sent" in message]


async def by_scheduler(scheduler):
    await scheduler.submit_many("refund", iter(ROWS))


async def by_async_client(scheduler):
    async def rows():
        for row in ROWS:
            yield row

    async with wsaios.AsyncClient(scheduler.url) as client:
        await client.submit_many("refund", rows())


async def by_client(scheduler):
    def submit():
        with wsaios.Client(scheduler.url) as client:
            client.submit_many("refund", ROWS)

    await asyncio.to_thread(submit)


async def by_call_many(scheduler):
    @scheduler.handler()
    async def refund_all(context: wsaios.Context):
        await context.call_many("refund", refunds.refund, ROWS)

    await (await scheduler.enqueue(refund_all)).result(TIMEOUT_S)


@pytest.mark.parametrize("submit", [by_scheduler, by_async_client, by_client, by_call_many])
async def test_each_loss_is_logged_once(scheduler, submit, caplog):
    await submit(scheduler)
    unset, other_class = warnings_in(caplog)
    assert unset.startswith("refund will not get request as it was sent")
    assert "the unset fields of Refund count as set" in unset
    assert "PartialRefund becomes Refund" in other_class
    await by_scheduler(scheduler)
    assert warnings_in(caplog) == [unset, other_class]


async def test_a_sender_without_the_function_is_told_of_unset_fields(scheduler, caplog, monkeypatch):
    monkeypatch.setattr(registered, "_REGISTERED", WeakKeyDictionary())
    await scheduler.submit_many("refund", ROWS[:2])
    (warning,) = warnings_in(caplog)
    assert "the unset fields of Refund" in warning


async def test_a_new_class_late_in_a_batch_is_checked(scheduler, caplog, monkeypatch):
    monkeypatch.setattr(sent_rows, "_FIRST_ROWS", 1)
    await by_scheduler(scheduler)
    assert "PartialRefund becomes Refund" in warnings_in(caplog)[-1]


async def test_a_nested_model_is_named_without_the_keys_of_its_dict(scheduler, caplog):
    @scheduler.handler()
    async def by_customer(requests: dict[str, Refund | PartialRefund]): ...

    await scheduler.submit_many("by_customer", [{"requests": {"ada": SENT}}])
    (warning,) = warnings_in(caplog)
    assert "will not get requests[...] as" in warning


class Export(BaseModel):
    ids: Iterable[int]


async def test_rows_that_arrive_as_their_function_asks_get_no_warning(scheduler, caplog):
    @scheduler.handler()
    async def export(request: Export, as_json: dict, dumped: Refund):
        return [*request.ids, *dumped.model_fields_set]

    dumped = Refund(order=1).model_dump(by_alias=True, exclude_unset=True)
    (task,) = await scheduler.submit_many("export", [{"request": Export(ids=[7]), "as_json": SENT, "dumped": dumped}])
    assert await task.result(TIMEOUT_S) == [7, "order"]
    assert warnings_in(caplog) == []
