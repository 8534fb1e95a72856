"""Child tasks and batches: what they inherit, cost and leave behind."""

import asyncio
from collections import Counter

import pytest

from tests.acceptance.model_service import KEY, error, model_service
from tests.integration.engines.durable.conftest import LIMIT_S, in_state, suspended
from tests.integration.engines.durable.helpers import advance
from tests.polling import eventually
from wsaios import AsyncClient, Context, GiveUp, Scheduler, Settings, Workflow, errors
from wsaios.kernel.functions.durable import FUNCTIONS, KEPT, SIGNALS, STEPS
from wsaios.kernel.ids import decode
from wsaios.scheduler.core.dispatch.outages import provider_failures
from wsaios.scheduler.requests import ScanRecords
from wsaios.sdk.embedded.scheduler import view_of


@pytest.fixture
def paid(scheduler):
    """Register ``paid``, which costs 1, and return the numbers that it was called with."""
    calls = []

    @scheduler.handler()
    async def paid(number: int, context: Context):
        calls.append(number)
        context.used(cost=1, tokens=10)
        return number

    return calls


@pytest.fixture
def service(scheduler, monkeypatch):
    monkeypatch.setenv("OPENAI_API_KEY", KEY)
    with model_service() as server:
        scheduler.add_model("chat", base_url=server.url, price={"input": 1e6, "output": 0})
        yield server


async def test_children_inherit_tenant_and_priority_and_their_usage_adds_up(scheduler, paid):
    @scheduler.handler()
    async def middle(context: Context):
        return await context.call_many("many", "paid", ({"number": n} for n in range(3)))

    @scheduler.handler()
    async def top(context: Context):
        found = await context.call("one", "paid", {"number": 9}), await context.call("middle", "middle", priority=-3)
        await context.wait_for("go")
        return found, await context.call_many("none", "paid", [])

    task = await scheduler.submit("top", tenant="acme", priority=7)

    async def waiting():
        return (await task.why()).waits_for == "event" and (await task.status()).state == "pending"

    await eventually(waiting)
    await task.signal("go")
    assert await task.result(LIMIT_S) == [[9, [0, 1, 2]], []]
    one, nested, _ = await task.steps()
    children = [await scheduler.status(step.child) for step in (one, nested)]
    assert [(each.tenant, each.priority) for each in children] == [("acme", 7), ("acme", -3)]
    assert [each.usage.cost for each in (one, nested, await task.status())] == [1, 3, 4]
    assert [total.cost for total in await scheduler.usage()] == [4]
    assert sorted(paid) == [0, 1, 2, 9]


async def test_a_child_batch_can_be_deleted_only_once_its_parent_has_finished(scheduler, paid):
    @scheduler.handler()
    async def parent(context: Context):
        await context.call_many("many", "paid", [{"number": 1}])
        await context.wait_for("go")

    async def waiting():
        return (await task.why()).waits_for == "event"

    task = await scheduler.submit("parent")
    await eventually(waiting)
    (batch,) = await scheduler.batches()
    with pytest.raises(errors.NotPossible, match=f"durable function {task.id}"):
        await scheduler.delete_batch(batch.id)
    await task.signal("go")
    await task.result(LIMIT_S)
    await scheduler.delete_batch(batch.id)
    assert ([each.id for each in await scheduler.tasks()], paid) == ([task.id], [1])


async def test_a_failed_child_fails_again_on_restart_and_only_a_replay_repeats_it(scheduler):
    calls = Counter()

    @scheduler.handler()
    async def child(name: str):
        calls[name] += 1
        if calls[name] == 1:
            raise GiveUp(f"no {name}")
        return name

    @scheduler.handler()
    async def parent(context: Context):
        with pytest.raises(errors.TaskFailed, match="no caught"):
            await context.call("caught", "child", {"name": "caught"})
        return await context.call("uncaught", "child", {"name": "uncaught"})

    task = await scheduler.submit("parent")
    with pytest.raises(errors.TaskFailed, match="no uncaught"):
        await task.result(LIMIT_S)
    failed = (await task.steps())[1].child
    assert await scheduler.arguments(failed) == {"name": "uncaught"}
    with pytest.raises(errors.NotPossible, match=task.id):
        await scheduler.replay(failed)
    assert await scheduler.replay("all") == 1
    assert await task.result(LIMIT_S) == "uncaught"
    assert calls == {"caught": 1, "uncaught": 2}


async def test_a_replay_runs_only_the_failed_rows_of_a_child_batch(scheduler):
    calls = Counter()

    @scheduler.handler()
    async def row(number: int, context: Context):
        calls[number] += 1
        context.used(cost=1)
        if number == 1 and calls[number] == 1:
            raise GiveUp("not yet")
        return number

    @scheduler.handler()
    async def parent(context: Context):
        return await context.call_many("rows", "row", [{"number": n} for n in range(3)])

    task = await scheduler.submit("parent")
    with pytest.raises(errors.TaskFailed, match=r"not yet \(row 2 of batch_"):
        await task.result(LIMIT_S)
    await scheduler.replay(task.id)
    assert await task.result(LIMIT_S) == [0, 1, 2]
    assert (calls, (await task.status()).usage.cost) == ({0: 1, 1: 2, 2: 1}, 4)


@pytest.mark.usefixtures("no_parking")
async def test_cancelling_reaches_all_descendants_and_a_replay_starts_them_again(scheduler):
    @scheduler.handler(timeout_s=600)
    async def middle(context: Context):
        return await context.call("leaf", "later")

    @scheduler.handler(timeout_s=600)
    async def top(context: Context):
        return await asyncio.gather(context.call("middle", "middle"), context.call_many("rows", "later", [{}, {}]))

    async def count(state):
        return len(await scheduler.tasks([state]))

    async def all_wait():
        return (await count("pending"), await count("ready")) == (2, 3)

    async def all_cancelled():
        return await count("cancelled") == 5

    task = await scheduler.submit("top")
    await eventually(all_wait)
    assert (await task.why()).waits_for == "child"
    await task.cancel()
    await eventually(all_cancelled)
    scheduler.add_handler("later", lambda: 1)
    await scheduler.replay(task.id)
    assert await task.result(LIMIT_S) == [1, [1, 1]]


@pytest.mark.parametrize("shape", ["loop", "gather", "nested", "batch"])
async def test_max_cost_bounds_all_tasks_below(scheduler, paid, shape):
    @scheduler.handler()
    async def loop(context: Context):
        for number in range(50):
            await context.call("turn", "paid", {"number": number})

    @scheduler.handler()
    async def gather(context: Context):
        await asyncio.gather(*(context.call(f"turn {n}", "paid", {"number": n}) for n in range(50)))

    @scheduler.handler()
    async def nested(context: Context):
        await asyncio.gather(*(context.call(f"agent {n}", "loop") for n in range(5)))

    @scheduler.handler()
    async def batch(context: Context):
        await context.call("first", "paid", {"number": 0})
        await context.call_many("rows", "paid", [{"number": n} for n in range(50)])

    task = await scheduler.submit(shape, max_cost=6)
    with pytest.raises(errors.TaskFailed, match="MaxCostReached"):
        await task.result(LIMIT_S)
    assert len(paid) == 6


@pytest.mark.parametrize(
    "options, words",
    [
        ({"tenant": "other"}, "tenant of its parent"),
        ({"idempotency_key": "k"}, "step's name already stops it"),
        ({"x": 1}, "unknown"),
    ],
)
async def test_an_option_that_a_child_cannot_have_fails_the_parent_at_once(scheduler, paid, options, words):
    @scheduler.handler()
    async def parent(context: Context):
        await context.call("child", "paid", {"number": 1}, **options)

    with pytest.raises(errors.TaskFailed, match=words):
        await (await scheduler.submit("parent")).result(LIMIT_S)
    assert paid == []


async def test_max_cost_is_refused_for_a_handler_that_can_have_no_children(scheduler):
    with pytest.raises(errors.InvalidInput, match="model/chat doesn't start any"):
        await scheduler.submit("model/chat", {"prompt": "hello"}, max_cost=1)


async def test_a_client_can_give_a_max_cost(url):
    async def parent(context: Context):
        await context.call("child", "never")

    async with Scheduler(url) as scheduler, AsyncClient(url) as client:
        scheduler.add_handler("parent", parent)
        with pytest.raises(errors.TaskFailed, match="MaxCostReached"):
            await (await client.submit("parent", max_cost=0)).result(LIMIT_S)


async def test_a_model_call_waits_out_an_outage_and_keeps_no_copy_of_the_conversation(scheduler, service, monkeypatch):
    monkeypatch.setattr(provider_failures, "refused_wait_s", lambda *_: 0.0)
    service.script = lambda _: error(502, "bad gateway") if len(service.requests) <= 12 else None

    @scheduler.handler()
    async def agent(context: Context):
        return await context.call("turn", "model/chat", {"prompt": "a long conversation"}, max_attempts=1)

    task = await scheduler.submit("agent")
    assert await task.result(LIMIT_S) == "A LONG CONVERSATION"
    [step] = await task.steps()
    assert await scheduler.arguments(step.child) is None
    view = await scheduler._wiring.service.inspector.view(decode(step.child))  # noqa: SLF001
    assert view.payload.data == b"{}"
    assert step.usage.cost == (await task.status()).usage.cost > 0


async def test_steps_children_and_keys_last_as_long_as_their_parent(url, monkeypatch):
    scheduler, ran = Scheduler(url, settings=Settings(retention_s=0, grace_s=0)), Counter()
    flow = Workflow("flow")
    flow.step("one", handler="count", args={"name": "run"})
    scheduler.add_handler("count", lambda name: ran.update([name]))

    @scheduler.handler()
    async def parent(context: Context):
        await context.call("call", "count", {"name": "call"})
        await context.call_many("many", "count", [{"name": "many"}])
        await (await scheduler.submit("count", {"name": "task"}, idempotency_key="k")).result()
        await (await scheduler.submit_many("count", [{"name": "batch"}], idempotency_key="k"))[0].result()
        await (await scheduler.run_workflow(flow, idempotency_key="k")).result()
        await context.wait_for("go")

    async def prune():
        for _ in range(3):
            await scheduler._wiring.pruning.round(0)  # noqa: SLF001  # its rounds come every ten minutes

    async def waiting():
        return (await task.why()).waits_for == "event"

    async with scheduler:
        task = await scheduler.submit("parent")
        await task.signal("never taken")
        await eventually(waiting)
        await suspended(task)
        advance(monkeypatch, 30 * 86_400)
        await task.signal("moves the ledger's clock")
        await prune()
        assert len(await scheduler.tasks()) == 6
        await task.signal("go")
        await in_state(task, "succeeded")
        assert ran == dict.fromkeys(["call", "many", "task", "batch", "run"], 1)
        advance(monkeypatch, 30 * 86_400)
        await scheduler.pause("lane:thread")
        await prune()
        assert (await scheduler.tasks(), await scheduler.batches(), await scheduler.runs()) == ([], [], [])
        for collection in (STEPS, SIGNALS, FUNCTIONS, KEPT):
            assert await view_of(scheduler).ask(ScanRecords(collection, "", "", 10, descending=False)) == []
        await scheduler.submit("count", {"name": "the key is free again"}, idempotency_key="k")


async def test_a_replayed_child_keeps_its_steps_and_is_counted_once(scheduler, paid):
    failures = [GiveUp("not yet")]

    @scheduler.handler()
    async def middle(context: Context):
        await context.call("paid", "paid", {"number": 1})
        if failures:
            raise failures.pop()

    @scheduler.handler()
    async def top(context: Context):
        await context.call("middle", "middle")
        await context.call("last", "paid", {"number": 2})

    task = await scheduler.submit("top", max_cost=2)
    with pytest.raises(errors.TaskFailed, match="not yet"):
        await task.result(LIMIT_S)
    await scheduler.replay(task.id)
    await task.result(LIMIT_S)
    assert (paid, (await task.status()).usage.cost) == ([1, 2], 2)


async def test_what_a_function_used_before_a_suspension_counts_against_its_max_cost(scheduler, paid):
    @scheduler.handler()
    async def spender(context: Context):
        await context.step("own call", context.used, cost=3)
        await context.wait_for("go")
        await context.call("paid", "paid", {"number": 1})

    async def counted():
        return (await task.status()).usage

    task = await scheduler.submit("spender", max_cost=3)
    assert (await eventually(counted)).cost == 3
    await task.signal("go")
    with pytest.raises(errors.TaskFailed, match="MaxCostReached"):
        await task.result(LIMIT_S)


@pytest.mark.usefixtures("no_parking")
async def test_a_function_with_a_cap_that_waits_for_its_children_is_suspended(scheduler):
    @scheduler.handler(timeout_s=600)
    async def wide(context: Context):
        return await asyncio.gather(*(context.call(str(number), "later") for number in range(5)))

    task = await scheduler.submit("wide", max_cost=1)
    await suspended(task)
    assert len(await scheduler.tasks(handler="later")) == 5
    scheduler.add_handler("later", lambda: 1)
    assert await task.result(LIMIT_S) == [1] * 5


@pytest.mark.parametrize("many", [False, True])
async def test_a_child_cannot_have_the_concurrency_key_that_an_at_most_once_parent_holds(scheduler, many):
    @scheduler.handler(concurrency_key="account")
    async def child():
        return 1

    @scheduler.handler(concurrency_key="account", delivery="at_most_once")
    async def parent(context: Context):
        await context.call("other", "child", concurrency_key="other")
        await (context.call_many("same", "child", [{}]) if many else context.call("same", "child"))

    task = await scheduler.submit("parent")
    with pytest.raises(errors.TaskFailed, match="its child needs another key"):
        await task.result(LIMIT_S)
    assert [step.name for step in await task.steps()] == ["other"]


async def test_a_call_that_lacks_its_step_name_is_told_that_the_handler_is_no_name(scheduler):
    @scheduler.handler(max_attempts=1)
    async def parent(context: Context):
        await context.call("child", {"number": 1})

    task = await scheduler.submit("parent")
    with pytest.raises(errors.TaskFailed, match="InvalidInput: handler: must be"):
        await task.result(LIMIT_S)
