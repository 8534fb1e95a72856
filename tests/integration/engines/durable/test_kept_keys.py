"""The concurrency key of a task that waits for a child, or for a retry."""

import asyncio

import pytest

from tests.integration.engines.durable.conftest import LIMIT_S, in_state, suspended
from tests.polling import eventually
from wsaios import Context, Scheduler
from wsaios.engines.invoke.durable import connection
from wsaios.kernel.ids import encode
from wsaios.scheduler.core.durable import functions

KEY = {"concurrency_key": "chat"}


@pytest.fixture(params=["parked", "suspended"])
def waiting(request, monkeypatch):
    """Have a call that waits for a child parked at once, or suspended. Return the ids of the tasks that have been."""
    monkeypatch.setattr(connection, "SETTLE_S", 0.001)
    if request.param == "suspended":
        monkeypatch.setattr(functions, "PARK_S", 0.0)
        monkeypatch.setattr(functions, "SUSPEND_AFTER_S", 0.0)
    task_ids = set()
    answer = connection.Connection.answer

    async def recording(self, request):
        reply = await answer(self, request)
        if isinstance(request, connection.ParkCall | connection.SuspendCall):
            task_ids.add(encode(request.task))
        return reply

    monkeypatch.setattr(connection.Connection, "answer", recording)
    return task_ids


async def until(condition):
    async def check():
        return condition()

    await eventually(check)


async def results(tasks):
    return [await task.result(LIMIT_S) for task in tasks]


@pytest.mark.parametrize("child_options", [{}, {"concurrency_key": "fees"}])
@pytest.mark.parametrize("many", [False, True])
async def test_no_update_is_lost_at_a_call_of_a_handler(scheduler, waiting, child_options, many):
    balances = {"ann": 100, "bob": 100}

    @scheduler.handler(**child_options)
    async def fee(parent: str):
        await until(lambda: parent in waiting)
        return 1

    @scheduler.handler()
    async def withdraw(context: Context, name: str):
        balance = await context.step("read", balances.get, name)
        arguments = {"parent": context.task_id}
        if many:
            (cost,) = await context.call_many("fee", fee, [arguments])
        else:
            cost = await context.call("fee", fee, arguments)
        await context.step("write", balances.update, {name: balance - cost})

    await results(
        [await scheduler.submit("withdraw", {"name": name}, concurrency_key=name) for name in [*balances] * 2]
    )
    assert balances == {"ann": 98, "bob": 98}


@pytest.mark.parametrize("many", [False, True])
async def test_no_update_is_lost_while_children_queue_for_a_function_that_calls_another(scheduler, waiting, many):
    balances = {"ann": 100, "bob": 100}

    @scheduler.handler()
    async def rate(parent: str):
        await until(lambda: parent in waiting and len(waiting) >= 3)

    @scheduler.handler(concurrency_key="bank")
    async def fee(context: Context):
        arguments = {"parent": context.task_id}
        await (context.call_many("rate", rate, [arguments]) if many else context.call("rate", rate, arguments))
        return 1

    @scheduler.handler()
    async def withdraw(context: Context, name: str):
        balance = await context.step("read", balances.get, name)
        cost = await context.call("fee", fee)
        await context.step("write", balances.update, {name: balance - cost})

    await results(
        [await scheduler.submit("withdraw", {"name": name}, concurrency_key=name) for name in [*balances] * 2]
    )
    assert balances == {"ann": 98, "bob": 98}


async def test_a_ring_of_tasks_whose_children_need_the_next_key_finishes(tmp_path, waiting):
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db", lanes={"default": 3}, grace_s=0)
    started = set()
    scheduler.add_handler("credit", lambda: None)

    @scheduler.handler()
    async def transfer(context: Context, to: str):
        started.add(to)
        await until(lambda: len(started) == 3)
        await context.call("credit", "credit", concurrency_key=to)
        return to

    async with scheduler:
        tasks = [await scheduler.submit("transfer", {"to": to}, concurrency_key=own) for own, to in ("ab", "bc", "ca")]
        assert await results(tasks) == ["b", "c", "a"]


async def test_keep_slot_false_lets_the_tasks_overlap(scheduler, waiting):
    @scheduler.handler()
    async def search():
        await until(lambda: len(waiting) == 2)

    @scheduler.handler(keep_slot=False, **KEY)
    async def reply(context: Context):
        await context.call("search", search)
        return "replied"

    assert await results([await scheduler.submit("reply") for _ in range(2)]) == ["replied"] * 2


@pytest.mark.parametrize("way", ["call", "call_many", "stage", "subtask", "dependency", "order_key", "joined"])
async def test_work_further_down_gets_the_key(scheduler, waiting, way):
    scheduler.add_handler("leaf", lambda: "leaf", **KEY)
    scheduler.add_handler("free", dict)
    scheduler.add_handler("last", lambda value: "leaf", **KEY)
    outside = []

    @scheduler.handler()
    async def middle(context: Context, top: str):
        await until(lambda: outside and top in waiting)
        match way:
            case "call":
                await context.call("leaf", "leaf")
            case "call_many":
                await context.call_many("leaves", "leaf", [{}, {}])
            case "stage":
                await context.call("leaf", "free", then=["last"])
            case "subtask":
                await (await scheduler.submit("leaf")).result()
            case "dependency":
                await (await scheduler.submit("free", depends_on=[outside[0].id])).result()
            case "order_key":
                await (await scheduler.submit("free", order_key="line")).result()
            case "joined":
                await (await scheduler.submit("leaf", order_key="line", idempotency_key="outside")).result()

    @scheduler.handler(**KEY)
    async def top(context: Context):
        await context.call("middle", middle, {"top": context.task_id})
        return "top"

    first = await scheduler.submit("top")
    await until(lambda: first.id in waiting)
    outside.append(await scheduler.submit("leaf", order_key="line", idempotency_key="outside"))
    assert await results([first, *outside]) == ["top", "leaf"]


@pytest.mark.parametrize("other_is_durable", [True, False])
async def test_two_tasks_whose_children_need_each_others_keys_both_finish(scheduler, waiting, other_is_durable):
    started = set()
    scheduler.add_handler("credit", lambda: None)

    @scheduler.handler()
    async def transfer(context: Context, to: str, durable: bool):
        started.add(to)
        await until(lambda: len(started) == 2)
        if durable:
            await context.call("credit", "credit", concurrency_key=to)
        else:
            await (await scheduler.submit("credit", concurrency_key=to)).result()
        return to

    first = await scheduler.submit("transfer", {"to": "bob", "durable": True}, concurrency_key="ann")
    second = await scheduler.submit("transfer", {"to": "ann", "durable": other_is_durable}, concurrency_key="bob")
    assert await results([first, second]) == ["bob", "ann"]


async def test_a_child_that_waits_for_an_event_frees_the_key_only_until_it_ends(scheduler, waiting, capsys):
    children = []
    may_end = asyncio.Event()
    scheduler.add_handler("other", lambda: "other", **KEY)

    @scheduler.handler()
    async def ask(context: Context):
        children.append(context.task_id)
        await context.wait_for("approval")

    @scheduler.handler()
    async def fee():
        children.append("fee")
        await may_end.wait()

    @scheduler.handler(**KEY)
    async def pay(context: Context):
        await context.call("ask", ask)
        waiting.clear()
        await context.call("fee", fee)

    payment = await scheduler.submit("pay")
    assert await (await scheduler.submit("other")).result(LIMIT_S) == "other"
    await scheduler.signal_task(children[0], "approval")
    await until(lambda: "fee" in children and payment.id in waiting)
    later = await scheduler.submit("other")
    assert (await later.why()).cause == "concurrency_key"
    may_end.set()
    await results([payment, later])
    assert "the core is being rebuilt" not in capsys.readouterr().err


@pytest.mark.usefixtures("no_parking")
async def test_the_next_scheduler_keeps_the_key_and_releases_it_for_a_grandchild(tmp_path, monkeypatch):
    monkeypatch.setattr(functions, "SUSPEND_AFTER_S", 0.0)
    may_go_on = asyncio.Event()
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db", grace_s=0)
    scheduler.add_handler("leaf", lambda: "leaf", **KEY)

    @scheduler.handler()
    async def middle(context: Context):
        await may_go_on.wait()
        return await context.call("leaf", "leaf")

    @scheduler.handler(**KEY)
    async def top(context: Context):
        return await context.call("middle", middle)

    async with scheduler:
        first = await scheduler.submit("top")
        await suspended(first)
    async with scheduler:
        second = await scheduler.submit("leaf")
        assert (await second.why()).cause == "concurrency_key"
        may_go_on.set()
        assert await scheduler.result(first.id, timeout_s=LIMIT_S) == "leaf"


@pytest.mark.usefixtures("no_parking")
async def test_the_next_scheduler_knows_that_a_child_waits_for_an_event(tmp_path, monkeypatch):
    monkeypatch.setattr(functions, "SUSPEND_AFTER_S", 0.0)
    children = []
    nudged = asyncio.Event()
    scheduler = Scheduler(f"sqlite:///{tmp_path}/work.db", grace_s=0)
    scheduler.add_handler("leaf", lambda: "leaf", **KEY)

    @scheduler.handler()
    async def ask(context: Context):
        children.append(context.task_id)
        await context.wait_for("approval")

    async def nudge(context):
        await context.wait_for("nudge")
        nudged.set()

    @scheduler.handler(**KEY)
    async def top(context: Context):
        await asyncio.gather(context.call("ask", ask), nudge(context))

    async with scheduler:
        first = await scheduler.submit("top")
        await suspended(first)
        await until(lambda: children)
        await eventually(lambda: scheduler.status(children[0]), lambda status: status.state == "pending")
    async with scheduler:
        await scheduler.signal_task(first.id, "nudge")
        await nudged.wait()
        assert await (await scheduler.submit("leaf")).result(LIMIT_S) == "leaf"


@pytest.mark.parametrize(
    "has_result, keep_slot, keeps_key", [(True, None, True), (False, None, False), (True, False, False)]
)
async def test_a_key_is_kept_during_a_backoff_only_after_stored_steps(scheduler, has_result, keep_slot, keeps_key):
    def write():
        raise ConnectionError("the database is away")

    @scheduler.handler(keep_slot=keep_slot, backoff_initial_s=3600, backoff_max_s=3600)
    async def reply(context: Context):
        if has_result:
            await context.step("read", list)
        await context.step("write", write)

    scheduler.add_handler("other", lambda: None)
    first = await scheduler.submit("reply", **KEY)
    await in_state(first, "retrying")
    second = await scheduler.submit("other", **KEY)
    if keeps_key:
        assert (await second.why()).cause == "concurrency_key"
        await first.cancel()
    await second.result(LIMIT_S)


async def test_a_retry_goes_before_the_next_task_with_its_key(scheduler):
    chat = []
    writes = []

    def write(history):
        writes.append(history)
        if len(writes) == 1:
            raise ConnectionError("the database is away")
        chat[:] = history

    @scheduler.handler(backoff_initial_s=0.2, **KEY)
    async def reply(context: Context, text: str):
        await context.step("write", write, [*await context.step("read", chat.copy), text])

    for task in [await scheduler.submit("reply", {"text": text}) for text in "abc"]:
        await task.result(LIMIT_S)
    assert chat == ["a", "b", "c"]


async def test_only_a_call_with_a_key_is_parked_at_once(scheduler, monkeypatch):
    monkeypatch.setattr(functions, "SUSPEND_AFTER_S", 2 * LIMIT_S)
    parked = set()
    has_parked = asyncio.Event()
    child_started = asyncio.Event()

    class RecordedParkCalls(set):
        def add(self, call):
            parked.add(call.holds_key)
            has_parked.set()
            super().add(call)

    monkeypatch.setattr(connection, "_parked", RecordedParkCalls())

    @scheduler.handler()
    async def search():
        child_started.set()
        await has_parked.wait()

    @scheduler.handler()
    async def reply(context: Context):
        await context.call("search", "search")

    without_key = await scheduler.submit("reply")
    await child_started.wait()
    with_key = await scheduler.submit("reply", **KEY)
    await asyncio.gather(without_key.result(LIMIT_S), with_key.result(LIMIT_S))
    assert parked == {True}
